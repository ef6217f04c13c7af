package peer

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/usage"
)

const (
	// lastingAfter is how long a node must report a warning with health.RelayIfLasting before the peers show it.
	lastingAfter = 5 * time.Minute
	// maxReportGap exceeds the time between two requests to an idle node of a large site.
	maxReportGap = 10 * time.Minute
)

// nextWarnings returns the warnings to show after a report, and those that have not lasted long enough. Their times come from
// the leader's clock, because that of the node may be the problem.
func (n nodeState) nextWarnings(name string, report usage.Report, now time.Time) (shown, pending []health.Warning) {
	wasPending := n.Pending
	if report.Starting || now.Sub(n.Reported).Abs() > maxReportGap { // Brief problems before and after an outage are no lasting one.
		wasPending = nil
	}
	for _, w := range usage.BoundWarnings(name, report.Warnings) {
		w.Since = now
		if i := indexOf(n.Warnings, w); i >= 0 {
			w.Since = n.Warnings[i].Since
			shown = append(shown, w)
			continue
		}
		if i := indexOf(wasPending, w); i >= 0 {
			w.Since = wasPending[i].Since
		}
		if definition, _ := health.Lookup(w.Code); definition.Relay == health.RelayAtOnce || now.Sub(w.Since) >= lastingAfter {
			shown = append(shown, w)
		} else {
			pending = append(pending, w)
		}
	}
	for _, w := range n.Warnings {
		if report.Starting && indexOf(shown, w) < 0 && len(shown) < usage.MaxWarnings {
			shown = append(shown, w)
		}
	}
	health.Sort(shown)
	return shown, pending
}

// indexOf returns the index of the warning about the same problem as w, or -1.
func indexOf(warnings []health.Warning, w health.Warning) int {
	return slices.IndexFunc(warnings, func(other health.Warning) bool { return other.Code == w.Code && other.Subject == w.Subject })
}
