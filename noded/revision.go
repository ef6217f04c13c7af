package noded

import (
	"context"
	"errors"
	"strconv"
)

// revisionWatch notices that the cluster's revision has gone back. That happens when the peers give up a restored or
// recovered cluster, whose revision was raised, for the original one. A watch from a revision in the future gets
// neither events nor an error, so every informer would keep the abandoned cluster's state.
type revisionWatch struct {
	highest uint64 // seen before the last Lease renewal ended
}

// wentBack takes the resource version of a Lease that was just written, and those that the informers have reached.
// The informers may legitimately be ahead of this write, so theirs count from the next one on.
func (w *revisionWatch) wentBack(written string, watched ...string) bool {
	revision, err := strconv.ParseUint(written, 10, 64)
	if err != nil {
		return false
	}
	if revision < w.highest {
		return true
	}
	w.highest = revision
	for _, v := range watched {
		n, _ := strconv.ParseUint(v, 10, 64) // It is empty before the first list.
		w.highest = max(w.highest, n)
	}
	return false
}

// leaseRenewed hands the resource version of the Lease to followRevision. It does not block.
func (d *daemon) leaseRenewed(resourceVersion string) {
	select {
	case d.renewals <- resourceVersion:
	default:
	}
}

// followRevision ends with errRestart when the cluster's revision has gone back.
func (d *daemon) followRevision(ctx context.Context) error {
	var watch revisionWatch
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case written := <-d.renewals:
			if !watch.wentBack(written, d.nodes.Core().V1().Nodes().Informer().LastSyncResourceVersion(), d.svcs.Core().V1().Services().Informer().LastSyncResourceVersion()) {
				continue
			}
			err := d.requestRestart("the cluster's revision has gone back", "from", watch.highest, "to", written)
			if errors.Is(err, errRestart) {
				return err
			}
			d.log.Error("the cluster's revision has gone back, and this node sees no changes until noded restarts; correct noded.yaml", "err", err)
		}
	}
}
