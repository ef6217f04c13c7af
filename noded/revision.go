package noded

import (
	"context"
	"errors"
	"strconv"
)

// revisionWatch detects a rollback of the cluster's revision. That happens when the peers return to the original
// cluster from a restored or recovered one, whose revision was raised. A watch from a future revision gets neither
// events nor an error, so every informer would keep the abandoned cluster's state.
type revisionWatch struct {
	highest uint64 // the highest revision seen up to the last Lease renewal
}

// wentBack reports whether the revision has decreased. written is the resource version of the Lease that was just
// renewed, and watched are those of the informers. The informers may legitimately be ahead of this write, so their
// versions are compared only with later writes.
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

// followRevision returns errRestart when the cluster's revision has decreased.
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
			err := d.requestRestart("the cluster's revision has decreased", "from", watch.highest, "to", written)
			if errors.Is(err, errRestart) {
				return err
			}
			d.log.Error("the cluster's revision has decreased, and this node sees no changes until noded restarts; correct noded.yaml", "err", err)
		}
	}
}
