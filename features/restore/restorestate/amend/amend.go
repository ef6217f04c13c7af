// Package amend applies the edits of package restorestate in order, and tells the operator what they changed.
package amend

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/store"
)

// State edits the state with which a restored cluster begins, so that no volume is mounted twice or deleted,
// no finished work runs again, and no pod has an address that is not confirmed. replaced is the state before the restore,
// or nil if that is lost or older than the snapshot. A failure is reported to out and does not stop the restore, which may
// be the only way to get the cluster back. The result is false after a failure.
func State(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	keptClaims := keepNewerClaims(ctx, restored, replaced, encryptionConfig, out)
	protected := ProtectVolumes(ctx, restored, replaced, encryptionConfig, out)
	snapshots, snapshotErr := restorestate.RetainVolumeSnapshots(ctx, restored, replaced, encryptionConfig)
	taints, taintErr := restorestate.RemoveStaleTaints(ctx, restored, replaced, encryptionConfig)
	devices, deviceErr := restorestate.PreventDeviceEvictions(ctx, restored, replaced, encryptionConfig)
	printSection(out, "Some objects differ from the snapshot", formatNameList("These VolumeSnapshotContents get the policy Retain", snapshots),
		formatNameList("These taints are not restored, because the nodes or devices may be in use again", taints),
		formatNameList("These taints change from NoExecute to NoSchedule, because the devices may be in use again", devices))
	readinessErr := restorestate.KeepReadiness(ctx, restored, replaced, encryptionConfig)
	keptFailovers := keepFailovers(ctx, restored, replaced, encryptionConfig, out)
	keptNodesDown := keepNodesDown(ctx, restored, replaced, encryptionConfig, out)
	keptFinishedPods := keepFinishedPods(ctx, restored, replaced, encryptionConfig, out)
	preventedReruns := preventReruns(ctx, restored, replaced, encryptionConfig, out)
	heldPods := holdPods(ctx, restored, replaced, encryptionConfig, out)
	addressErr := restorestate.UpdatePodAddresses(ctx, restored, replaced, encryptionConfig)
	if addressErr != nil {
		_, _ = fmt.Fprintf(out, "Warning: network policies may use the old addresses of some pods until their nodes report, such as %s\n", firstError(addressErr))
	}
	stopped, workloads, stoppedErr := restorestate.FindStoppedPods(ctx, restored, replaced, encryptionConfig)
	printSection(out, "Running pods that are newer than the snapshot stop all at once, and the snapshot's pods replace them",
		formatNameList(fmt.Sprintf("%d in total. A workload that loses all its pods is unavailable meanwhile", stopped), workloads))
	review, reviewErr := restorestate.FindObjectsToReview(ctx, restored, replaced, encryptionConfig)
	printSection(out, "Review these objects",
		formatNameList("These PVCs return, but their volumes were deleted. Local and Ceph volumes come back by themselves while they are in\n"+
			"  the trash, which keeps them for up to 72 hours. If a PVC cannot be mounted, restore it from a backup or recreate it", review.ClaimsWithoutVolume),
		formatNameList("These PersistentVolumes are newer than the snapshot and have no PVC. They are not restored, but their data stays", review.NewerVolumes),
		formatNameList("These Nodes were deleted, and return. Delete them again", review.ReturningNodes),
		formatNameList("These were being deleted. Their deletion continues, with all their objects", review.Terminating))
	if err := errors.Join(snapshotErr, taintErr, deviceErr, readinessErr, stoppedErr, reviewErr); err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some objects could not be checked, such as %s\n", firstError(err))
		return false
	}
	return keptClaims && protected && keptFailovers && keptNodesDown && keptFinishedPods && preventedReruns && heldPods && addressErr == nil
}

// printSection prints results of formatNameList under a title, or nothing if all are empty.
func printSection(out io.Writer, title string, lists ...string) {
	if text := strings.Join(lists, ""); text != "" {
		_, _ = fmt.Fprint(out, title, ":\n", text)
	}
}

// ProtectVolumes is the part of State that a recovery needs too: no node mounts a volume that another node
// may still have mounted, and no volume is deleted that may have been rescued since. The result is that of State.
func ProtectVolumes(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, out io.Writer) (complete bool) {
	marked, attachmentErr := restorestate.InvalidateAttachments(ctx, restored, replaced, encryptionConfig)
	if marked > 0 {
		_, _ = fmt.Fprintln(out, "ReadWriteOnce volumes of iSCSI targets and of CSI drivers that attach are not mounted again until every node has\n"+
			"reported its mounts. For a node that is powered off: kubectl taint node NAME node.kubernetes.io/out-of-service=:NoExecute")
	}
	if attachmentErr != nil {
		_, _ = fmt.Fprintf(out, "Warning: some volume attachments could not be invalidated, so a volume that has moved to another node since the\n"+
			"snapshot may be mounted twice. Power off the nodes that use such volumes now. The cause:\n%v\n", attachmentErr)
	}
	retained, alreadyRetained, err := restorestate.RetainVolumes(ctx, restored, replaced, encryptionConfig)
	if len(alreadyRetained) > 0 {
		_, _ = fmt.Fprintf(out, "These PersistentVolumes keep their current reclaim policy Retain:\n  %s\n", strings.Join(alreadyRetained, "\n  "))
	}
	if len(retained) > 0 {
		_, _ = fmt.Fprintf(out, "These PersistentVolumes get the reclaim policy Retain, because the restored cluster could delete or reuse them,\n"+
			"and they may hold newer data:\n  %s\n"+
			"To undo that: kubectl patch pv NAME -p '{\"spec\":{\"persistentVolumeReclaimPolicy\":\"Delete\"}}'\n", strings.Join(retained, "\n  "))
	}
	if err != nil {
		_, _ = fmt.Fprintf(out, "Warning: some PersistentVolumes could not be checked. If one was about to be deleted in the restored state, it will be\n"+
			"deleted, even if it has been used again since. The cause:\n%v\n", err)
	}
	return attachmentErr == nil && err == nil
}
