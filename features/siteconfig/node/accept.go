package node

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// Check returns what is wrong with a configuration on this host, one problem on each line.
type Check func(config.Config) error

// relatedKeys has sets of keys that are valid only in combination, so they are accepted or refused together.
var relatedKeys = [][]string{
	{"evictionHard", "evictionSoft", "evictionSoftGracePeriod"},
	{"imageGCHighThresholdPercent", "imageGCLowThresholdPercent"},
	{"enableSystemLogHandler", "enableSystemLogQuery"},
}

// accept returns base with those changes towards target that add no problem to the ones that the host has already.
// The result is valid with file.
func accept(file config.Config, base, target nodesettings.Resolved, check Check) (nodesettings.Resolved, []nodesettings.Refusal) {
	if len(target.Values) == 0 && len(base.Values) == 0 {
		return target, nil
	}
	before, err := base.Values.Apply(file)
	if err != nil { // noded.yaml was edited.
		return accept(file, nodesettings.Resolved{}, target, check)
	}
	known := lines(check(before))
	newProblems := func(r nodesettings.Resolved) []string {
		c, err := r.Values.Apply(file)
		if err != nil {
			return lines(err)
		}
		return slices.DeleteFunc(lines(check(c)), func(line string) bool { return slices.Contains(known, line) })
	}
	if len(newProblems(target)) == 0 {
		return target, nil
	}
	var refusals []nodesettings.Refusal
	for _, keys := range groups(base.Values.Changed(target.Values)) {
		candidate := base.With(target, keys)
		if problems := newProblems(candidate); len(problems) > 0 {
			refusals = append(refusals, refusal(keys, strings.Join(problems, "\n")))
		} else {
			base = candidate
		}
	}
	return base, refusals
}

// effective returns file with those of the values that are valid with it.
func effective(file config.Config, r nodesettings.Resolved) (config.Config, error) {
	r, _ = accept(file, nodesettings.Resolved{}, r, func(config.Config) error { return nil })
	return r.Values.Apply(file)
}

func groups(keys []string) (all [][]string) {
	related := make([][]string, len(relatedKeys))
	for _, key := range keys {
		if i := slices.IndexFunc(relatedKeys, func(set []string) bool { return slices.Contains(set, key) }); i >= 0 {
			related[i] = append(related[i], key)
		} else {
			all = append(all, []string{key})
		}
	}
	return append(all, slices.DeleteFunc(related, func(set []string) bool { return len(set) == 0 })...)
}

func lines(err error) []string {
	if err == nil {
		return nil
	}
	return strings.Split(err.Error(), "\n")
}

// refusal shortens the reason to one line that fits into the Node's annotation.
func refusal(keys []string, reason string) nodesettings.Refusal {
	return nodesettings.Refusal{Keys: keys, Reason: fmt.Sprintf("%.600s", strings.ReplaceAll(reason, "\n", "; "))}
}
