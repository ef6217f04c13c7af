package doctor

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// WriteText prints the report for a terminal. The findings come last, so that they stay on the screen.
func (r Report) WriteText(out io.Writer) error {
	var lines []string
	add := func(format string, args ...any) {
		lines = append(lines, health.Printable(fmt.Sprintf(format, args...)))
	}
	const row = "%-17v%-9v%6v%8v%9v"
	add(row, "CHECK", "RESULT", "PASSED", "FAILED", "SKIPPED")
	for _, check := range r.Checks {
		add(row, check.Name, check.result(), check.Passed, check.Failed, check.Skipped)
	}
	if skips := r.describeSkips(); len(skips) > 0 {
		add("")
		add("Skipped:")
		for _, skip := range skips {
			add("  %s", skip)
		}
	}
	for _, w := range slices.Concat(r.Notes, r.Findings) {
		add("")
		prefix := health.Printable(fmt.Sprintf("%s (%s): ", w.Title(), cmp.Or(w.Host, "cluster")))
		lines = append(lines, strings.TrimSuffix(health.Format(prefix, []health.Warning{w}), "\n"))
	}
	add("")
	for _, code := range slices.Sorted(maps.Keys(r.Omitted)) {
		add("Not shown: %d more with the code %s.", r.Omitted[code], code)
	}
	if len(r.Findings) == 0 {
		add("No problems found.")
	}
	if partial := slices.DeleteFunc(slices.Clone(r.Checks), func(c CheckSummary) bool { return c.Skipped == 0 }); len(partial) > 0 {
		add("Checks that were skipped, fully or in part: %d of %d.", len(partial), len(r.Checks))
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n"))
	return err
}

func (s CheckSummary) result() string {
	switch {
	case s.Failed > 0:
		return "FAILED"
	case s.Passed == 0:
		return "skipped"
	case s.Skipped > 0:
		return "partial"
	}
	return "ok"
}

// describeSkips returns one line for each reason, with the checks that it applies to.
func (r Report) describeSkips() (lines []string) {
	checksByReason := map[string][]string{}
	for _, check := range r.Checks {
		for _, skip := range check.Skips {
			reason := skip.Reason
			if hosts := strings.Join(skip.Hosts, ", "); skip.MoreHosts > 0 {
				reason += fmt.Sprintf(" (%s and %d more)", hosts, skip.MoreHosts)
			} else if hosts != "" {
				reason += " (" + hosts + ")"
			}
			if checksByReason[reason] == nil {
				lines = append(lines, reason)
			}
			checksByReason[reason] = append(checksByReason[reason], string(check.Name))
		}
	}
	for i, reason := range lines {
		lines[i] = strings.Join(checksByReason[reason], ", ") + ": " + reason
	}
	return lines
}
