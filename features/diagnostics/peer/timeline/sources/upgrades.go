package sources

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/upgrade"
)

// maxProgressEntries limits the entries about the hosts of one upgrade, so that a large cluster keeps earlier upgrades.
const maxProgressEntries = 20

// RecordUpgrades records the progress of upgrades until ctx ends. The store must have caught up.
func RecordUpgrades(ctx context.Context, recorder *timeline.Recorder, upgrades *upgrade.Coordinator) {
	changed := upgrades.PlanChanges(ctx)
	var lastKey string
	for first := true; ; first = false {
		if plan, err := upgrades.Plan(); err == nil { // The coordinator reports an unreadable plan.
			if e, ok := upgradeEntry(plan); ok && e.Key != lastKey {
				lastKey = e.Key
				if !first || plan.Runs() { // Any other plan ended before this peer started.
					recorder.Add(e)
				}
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

func upgradeEntry(plan upgrade.Plan) (timeline.Entry, bool) {
	subject := strings.TrimSuffix("The upgrade to "+plan.To, " to ")
	if plan.Back {
		subject = "The rollback"
	} else if plan.System {
		subject = "The system upgrade"
	}
	e := timeline.Entry{Kind: timeline.KindUpgrade, Object: "cluster"}
	var step string
	switch host, hasHost := plan.Current(); {
	case plan.ID == "" || plan.Check:
		return e, false
	case len(plan.Stopped) > 0:
		step, e.Warning, e.Message = "stopped/"+string(plan.Stage), true, subject+" stopped and needs an operator"
		if hasHost {
			e.Object = host.String()
		}
	case plan.Stage == upgrade.Done && slices.Contains(plan.Notes, upgrade.CancelledNote):
		step, e.Message = "cancelled", subject+" was cancelled"
	case plan.Stage == upgrade.Done:
		step, e.Message = "done", subject+" finished"
	case plan.Stage == upgrade.Preflight || plan.Stage == upgrade.Snapshot:
		step, e.Message = "started", subject+" started"
	case hasHost && (host.Role == upgrade.Peer || plan.At%(len(plan.Hosts)/maxProgressEntries+1) == 0):
		step, e.Object, e.Message = "host", host.String(), fmt.Sprintf("%s reached step %d of %d", subject, plan.At+1, len(plan.Hosts))
	default:
		return e, false
	}
	e.Key = fmt.Sprintf("%s/%t/%d/%d/%s", plan.ID, plan.Back, plan.At, plan.Try, step)
	return e, true
}
