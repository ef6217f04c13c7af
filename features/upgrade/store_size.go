package upgrade

import (
	"fmt"

	"github.com/tripod-cluster/tripod/features/supply/apt"
)

const (
	lastReleaseWithFixedQuota = "0.1.0~991"
	// maxRollbackSize leaves room below that release's quota of 4 GiB, because it limits neither Events nor history by size.
	maxRollbackSize = 3 << 30
)

// refuseReleaseWithSmallerQuota returns an error if the plan would install a release that cannot hold the store. The
// first peer with that release would make the whole cluster read-only, including the plan.
func (k *Coordinator) refuseReleaseWithSmallerQuota(p Plan) error {
	size := k.Records.Local.Size()
	for _, version := range p.versionsToInstall() {
		if size > maxRollbackSize && apt.Compare(version, lastReleaseWithFixedQuota) <= 0 {
			return fmt.Errorf("version %s limits the store to 4 GiB and needs 1 GiB of that free, but the store holds %.2f GiB: delete objects, wait ten minutes for a compaction, and try again", version, float64(size)/(1<<30))
		}
	}
	return nil
}

// stopIfStoreOutgrewRelease repeats that check when the step from previous to next gives a peer its install task,
// because the store can grow while the earlier hosts are changed.
func (k *Coordinator) stopIfStoreOutgrewRelease(previous, next Plan) Plan {
	h, _ := next.Current()
	issuesTask := next.Stage == Install && !next.Held && (previous.Held || previous.taskID() != next.taskID())
	if h.Role != Peer || !issuesTask || next.Then == "back" { // A pending rollback is checked when it begins.
		return next
	}
	if err := k.refuseReleaseWithSmallerQuota(next); err != nil {
		next.Then, next.Stopped = "", []string{err.Error()}
	}
	return next
}
