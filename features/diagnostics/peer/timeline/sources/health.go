package sources

import (
	"cmp"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

// startupGrace is longer than the interval of the health checks.
const startupGrace = 30 * time.Second

// HealthHandler returns a subscriber for a health.Tracker. It records the warnings that appear briefly at every start
// and election only if they last for startupGrace.
func HealthHandler(recorder *timeline.Recorder) func(health.Change) {
	delayed := map[string]*time.Timer{} // The tracker makes one call at a time.
	return func(change health.Change) {
		for _, e := range healthEntries(change) {
			timer := delayed[e.Key]
			delete(delayed, e.Key)
			wasPending := timer != nil && timer.Stop()
			if !change.Cleared && (change.Code == health.PeerNotServing || change.Code == health.LeaderTaskFailing) {
				delayed[e.Key] = time.AfterFunc(startupGrace, func() { recorder.Add(e) })
			} else if !wasPending {
				recorder.Add(e)
			}
		}
	}
}

// healthEntries returns an entry for a problem that began or ended. It skips informational warnings, and node
// readiness and the starts of peers, which have entries of their own. It omits the warning's message, which could quote a
// Secret that no longer exists when a report is redacted.
func healthEntries(change health.Change) []timeline.Entry {
	if change.Severity == health.SeverityInfo || change.Code == health.NodeNotReady || change.Code == health.PeerStarting {
		return nil
	}
	e := timeline.Entry{
		Kind: timeline.KindHealth, Warning: !change.Cleared, Object: cmp.Or(change.Host, "cluster"),
		Message: withDetail(change.Title()+" ("+string(change.Code)+")", change.Subject), Key: string(change.Code) + "/" + change.Host + "/" + change.Subject,
		RateGroup: string(change.Code),
	}
	if change.Cleared {
		e.Message = withDetail(string(change.Code)+" is no longer reported", change.Subject)
	}
	return []timeline.Entry{e}
}
