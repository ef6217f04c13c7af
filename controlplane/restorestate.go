package controlplane

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/tripod-cluster/tripod/controlplane/internal/restorestate"
	"github.com/tripod-cluster/tripod/store"
)

// AmendRestoredState edits the state with which a restored or recovered cluster begins, so that no node mounts a
// volume that another node may still have mounted, no volume is deleted that was rescued after the snapshot, no pod is
// scheduled that has finished since, and pods have their latest known addresses. replaced is the state before the
// restore, or nil. A failure is reported to out and does not stop the restore, which may be the only way to get the
// cluster back.
func AmendRestoredState(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) {
	marked, err := restorestate.InvalidateAttachments(ctx, restored, replaced, encryptionConfig)
	if marked > 0 {
		_, _ = fmt.Fprintln(out, "ReadWriteOnce volumes of iSCSI targets and of CSI drivers that attach are not mounted again until every node has\n"+
			"reported its mounts. For a node that is powered off: kubectl taint node NAME node.kubernetes.io/out-of-service=:NoExecute")
	}
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some volume attachments could not be invalidated, so a volume that has moved to another node since the\n"+
			"snapshot may be mounted twice. Power off the nodes that use such volumes now. The cause:\n%v\n", err)
	}
	retained, err := restorestate.RetainVolumes(ctx, restored, replaced, encryptionConfig)
	if len(retained) > 0 {
		_, _ = fmt.Fprintf(out, "These PersistentVolumes now have the reclaim policy Retain instead of Delete, because they were about to be deleted\n"+
			"in the restored state or were set to Retain later, and may hold newer data:\n  %s\n"+
			"To undo that: kubectl patch pv NAME -p '{\"spec\":{\"persistentVolumeReclaimPolicy\":\"Delete\"}}'\n", strings.Join(retained, "\n  "))
	}
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some PersistentVolumes could not be checked. If one was about to be deleted in the restored state, it will be\n"+
			"deleted, even if it has been used again since. The cause:\n%v\n", err)
	}
	keepFailovers(ctx, restored, replaced, encryptionConfig, out)
	keepNodesDown(ctx, restored, replaced, encryptionConfig, out)
	keepFinishedPods(ctx, restored, replaced, encryptionConfig, out)
	if err := restorestate.UpdatePodAddresses(ctx, restored, replaced, encryptionConfig); err != nil {
		_, _ = fmt.Fprintf(out, "Warning: network policies may use the old addresses of some pods until their nodes report, such as %s\n", firstError(err))
	}
}
