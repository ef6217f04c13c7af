package daemon

import (
	"context"
	"errors"
	"strconv"

	"k8s.io/client-go/informers"

	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// revisionRollbackDetector detects a rollback of the cluster's revision. That happens when the peers return to the original
// cluster from a restored or recovered one, whose revision was raised. A watch from a future revision gets neither
// events nor an error, so every informer would keep the abandoned cluster's state.
type revisionRollbackDetector struct {
	highestRevision uint64 // the highest revision seen up to the last Lease renewal
}

// revisionDecreased reports whether the revision has decreased. written is the resource version of the Lease that was just
// renewed, and watched are those of the informers. The informers may legitimately be ahead of this write, so their
// versions are compared only with later writes.
func (w *revisionRollbackDetector) revisionDecreased(written string, watched ...string) bool {
	revision, err := strconv.ParseUint(written, 10, 64)
	if err != nil {
		return false
	}
	if revision < w.highestRevision {
		return true
	}
	w.highestRevision = revision
	for _, v := range watched {
		n, _ := strconv.ParseUint(v, 10, 64) // It is empty before the first list.
		w.highestRevision = max(w.highestRevision, n)
	}
	return false
}

// revisionWatch restarts noded after a rollback of the cluster's revision.
type revisionWatch struct {
	node                  *feature.Node
	serviceInformers      informers.SharedInformerFactory
	leaseResourceVersions chan string // has room for one
}

// onLeaseRenewed hands the resource version of the Lease to watchRevisionRollback. It does not block.
func (r revisionWatch) onLeaseRenewed(resourceVersion string) {
	select {
	case r.leaseResourceVersions <- resourceVersion:
	default:
	}
}

// watchRevisionRollback returns feature.ErrRestart when the cluster's revision has decreased.
func (r revisionWatch) watchRevisionRollback(ctx context.Context) error {
	var watch revisionRollbackDetector
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case written := <-r.leaseResourceVersions:
			if !watch.revisionDecreased(written, r.node.Informers.Core().V1().Nodes().Informer().LastSyncResourceVersion(), r.serviceInformers.Core().V1().Services().Informer().LastSyncResourceVersion()) {
				continue
			}
			err := r.node.RequestRestart("the cluster's revision has decreased", "from", watch.highestRevision, "to", written)
			if errors.Is(err, feature.ErrRestart) {
				return err
			}
			r.node.Log.Error("the cluster's revision has decreased, and this node sees no changes until noded restarts; correct noded.yaml", "err", err)
		}
	}
}
