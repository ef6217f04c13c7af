package mounts

import (
	"maps"
	"slices"
	"strings"
)

// Restrictions returns which of nodev, noexec and nosuid are in force after the options, read as mount(8) reads them:
// an entry may hold several options, a later one overrides an earlier one, and "user" and its like imply some.
func Restrictions(options []string) []string {
	set := map[string]bool{}
	for o := range strings.SplitSeq(strings.Join(options, ","), ",") {
		switch o = strings.TrimSpace(o); o {
		case "nodev", "noexec", "nosuid":
			set[o] = true
		case "dev", "exec", "suid":
			delete(set, "no"+o)
		case "user", "users":
			set["nodev"], set["noexec"], set["nosuid"] = true, true, true
		case "owner", "group":
			set["nodev"], set["nosuid"] = true, true
		}
	}
	return slices.Sorted(maps.Keys(set))
}
