package upgrade

import (
	"fmt"

	"github.com/tripod-cluster/tripod/supply/apt"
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
