package sources

import (
	"cmp"

	"github.com/tripod-cluster/tripod/controlplane/internal/timeline"
	"github.com/tripod-cluster/tripod/internal/health"
)

// HealthEntries returns an entry for a problem that began or ended. It skips informational warnings, and node
// readiness, which NodeHandler records. It omits the warning's message, which could quote a Secret that no longer exists
// when a report is redacted.
func HealthEntries(change health.Change) []timeline.Entry {
	if change.Severity == health.SeverityInfo || change.Code == health.NodeNotReady {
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
