package mounts

import (
	"maps"
	"slices"
	"strings"
)

// Restrictions returns which of nodev, noexec and nosuid the options enable. As in mount(8), an entry may hold several
// options, a later option overrides an earlier one, and options such as "user" imply restrictions.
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
