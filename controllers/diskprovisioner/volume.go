package diskprovisioner

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// nodeGoneSinceAnnotation is the annotation, on a PV that is due for deletion, that records since when its node has been
	// missing.
	nodeGoneSinceAnnotation = "disks.tripod.dev/node-gone-since"
	// nodeGoneTimeout is how long such a PV waits for its node to rejoin.
	nodeGoneTimeout = 24 * time.Hour
	// backupPollInterval is how often a PV that waits for a backup is checked.
	backupPollInterval = 2 * time.Second
)

// reconcileVolume maintains the finalizer of a PV and its copy of the PVC's metadata, and deletes the volume once its PVC is gone.
func (c *controller) reconcileVolume(ctx context.Context, name string) (time.Duration, error) {
	v, err := c.volumes.Get(name)
	if apierrors.IsNotFound(err) {
		return 0, nil
	}
	if err != nil || !isOwnVolume(v) {
		return 0, err
	}
	switch decideVolumeAction(v) {
	case volumeAddFinalizer:
		next := v.DeepCopy()
		runtime.AddFinalizer(next, finalizer)
		return 0, c.updateVolume(ctx, next)
	case volumeRemoveFinalizer:
		next := v.DeepCopy()
		runtime.DropFinalizer(next, finalizer)
		return 0, c.updateVolume(ctx, next)
	case volumeUndeletable:
		c.events.Record(v, corev1.EventTypeWarning, "VolumeFailedDelete", "cannot delete the volume because its node affinity does not select a node by disks.tripod.dev/node: "+
			"set its reclaim policy to Retain, and delete it")
	case volumeDelete:
		return c.deleteVolume(ctx, v)
	case volumeKeep:
		return 0, c.updateClaimMetadata(ctx, v)
	}
	return 0, nil
}

func (c *controller) updateVolume(ctx context.Context, v *corev1.PersistentVolume) error {
	if _, err := c.client.CoreV1().PersistentVolumes().Update(ctx, v, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("update volume %s: %w", v.Name, err)
	}
	return nil
}

// deleteVolume asks the node to move a volume to the trash or to erase it, and then deletes the PV.
func (c *controller) deleteVolume(ctx context.Context, v *corev1.PersistentVolume) (time.Duration, error) {
	name := nodeNameForPV(v)
	node, err := c.nodeAt(name)
	switch {
	case apierrors.IsNotFound(err):
		return c.deletePVOfMissingNode(ctx, v, name)
	case err != nil:
		return 0, err
	case !kubenode.IsReady(node):
		c.events.Record(v, corev1.EventTypeWarning, "VolumeFailedDelete", fmt.Sprintf("node %s is not ready: the volume will be deleted when the node is ready again. If the host is permanently lost, delete the node", name))
		return 0, nil // the PV is queued again when the node becomes ready
	}
	if kept, err := c.waitsForBackup(v); err != nil || kept { // This spares the API server while the volume waits.
		return backupPollInterval, err
	}
	if due, err := c.confirmDeletion(ctx, v); err != nil || !due {
		return recheckInterval, err
	}
	if kept, err := c.waitsForBackup(v); err != nil || kept { // A backup that begins from now on does not find the PVC.
		return backupPollInterval, err
	}
	others := c.volumesByNode.Get(name)
	if i := slices.IndexFunc(others, func(o *corev1.PersistentVolume) bool {
		return sameVolume(o, v) && decideVolumeAction(o) != volumeDelete
	}); i >= 0 {
		c.events.Record(v, corev1.EventTypeNormal, "VolumeKept", fmt.Sprintf("the data on %s is kept because PV %s also refers to it", describeLocation(name), others[i].Name))
		return 0, c.deletePV(ctx, v)
	}
	if isPlaceholder(v) {
		gone, err := c.deleteVolumeIfNeverUsed(ctx, name, v.Spec.CSI.VolumeHandle)
		switch {
		case err != nil:
			c.events.Record(v, corev1.EventTypeWarning, "VolumeFailedDelete", errorMessage(err))
			return 0, runtime.Silent(fmt.Errorf("delete volume %s on node %s: %w", v.Name, name, err))
		case !gone:
			return 0, c.retainPlaceholder(ctx, v, name)
		}
		return 0, c.deletePV(ctx, v)
	}
	callCtx, cancel := context.WithTimeout(c.withDeletionCheck(ctx, v), nodeRequestTimeout)
	defer cancel()
	err = c.removeVolume(callCtx, v, name)
	if status.Code(err) == codes.FailedPrecondition {
		kind, reason := corev1.EventTypeNormal, "VolumeInUse" // the volume is being unmounted, or a snapshot depends on it
		if !c.poolAvailable(name, v.Spec.CSI.VolumeHandle) {
			kind, reason = corev1.EventTypeWarning, "VolumeFailedDelete"
		}
		c.events.Record(v, kind, reason, errorMessage(err)+"; retrying")
		return 0, runtime.Silent(fmt.Errorf("delete volume %s on node %s: %w", v.Name, name, err))
	}
	if err != nil && status.Code(err) != codes.NotFound {
		c.events.Record(v, corev1.EventTypeWarning, "VolumeFailedDelete", errorMessage(err))
		return 0, runtime.Silent(fmt.Errorf("delete volume %s on node %s: %w", v.Name, name, err))
	}
	c.queue.AddAfter(nodeKeyPrefix+name, poolRefreshDebounce)
	if c.skipsTrash(v) {
		return 0, c.deletePV(ctx, v)
	}
	return 0, c.deletePVUnlessRescued(ctx, v, name)
}

// waitsForBackup reports whether a backup needs a PV's data, also if it knows the data by another PV.
func (c *controller) waitsForBackup(v *corev1.PersistentVolume) (bool, error) {
	if c.keptForBackup == nil {
		return false, nil
	}
	for _, other := range c.volumesByNode.Get(nodeNameForPV(v)) {
		if other.Spec.CSI.VolumeHandle != v.Spec.CSI.VolumeHandle {
			continue
		}
		kept, err := c.keptForBackup(other)
		if err != nil {
			return false, fmt.Errorf("check whether a backup needs volume %s: %w", v.Name, err)
		}
		if kept {
			c.events.Record(v, corev1.EventTypeNormal, "WaitingForBackup", "the volume is deleted when a backup has saved it: "+
				"see `controld backup status`, or stop waiting with `controld backup cancel`")
			return true, nil
		}
	}
	return false, nil
}

// poolAvailable reports whether a volume's pool was available at the node's last poll. It is true if the node was never
// polled.
func (c *controller) poolAvailable(node, handle string) bool {
	poolName, _, _ := strings.Cut(handle, "/")
	c.mu.Lock()
	defer c.mu.Unlock()
	pools, ok := c.poolsByNode[node]
	return !ok || slices.ContainsFunc(pools, func(p disks.Pool) bool { return p.Name == poolName && p.Method != disks.None })
}

// isPlaceholder reports whether a PV was created by createPlaceholderPV.
func isPlaceholder(v *corev1.PersistentVolume) bool {
	return v.Spec.ClaimRef != nil && v.Spec.ClaimRef.UID == placeholderClaimUID && v.Labels[orphanFoundOnNodeLabel] == ""
}

// retainPlaceholder switches a placeholder PV to Retain because its volume unexpectedly holds data. That happens after
// a restore from a backup in which the PVC had no volume yet.
func (c *controller) retainPlaceholder(ctx context.Context, v *corev1.PersistentVolume, node string) error {
	next := v.DeepCopy()
	metav1.SetMetaDataLabel(&next.ObjectMeta, orphanFoundOnNodeLabel, node)
	next.Spec.PersistentVolumeReclaimPolicy = corev1.PersistentVolumeReclaimRetain
	runtime.DropFinalizer(next, finalizer)
	if err := c.updateVolume(ctx, next); err != nil {
		return err
	}
	c.events.Record(v, corev1.EventTypeWarning, "VolumeFound", fmt.Sprintf(orphanFoundMessage, describeLocation(node)))
	return nil
}

// confirmDeletion checks again, bypassing the cache, that a volume should be deleted. A user may have rescued it since,
// and a manually rebound PV belongs to its PVC before its phase shows that.
func (c *controller) confirmDeletion(ctx context.Context, v *corev1.PersistentVolume) (bool, error) {
	current, err := c.client.CoreV1().PersistentVolumes().Get(ctx, v.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && (current.UID != v.UID || decideVolumeAction(current) != volumeDelete) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read volume %s: %w", v.Name, err)
	}
	ref := current.Spec.ClaimRef
	if ref == nil || ref.UID == placeholderClaimUID {
		return true, nil
	}
	claim, err := c.client.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return false, fmt.Errorf("read the claim of volume %s: %w", v.Name, err)
	}
	bound := err == nil && claim.UID == ref.UID && (claim.Spec.VolumeName == "" || claim.Spec.VolumeName == v.Name)
	return !bound, nil
}

// sameVolume reports whether two PVs of one node refer to the same volume on disk.
func sameVolume(a, b *corev1.PersistentVolume) bool {
	return a.UID != b.UID && a.Name != b.Name && a.Spec.CSI.VolumeHandle == b.Spec.CSI.VolumeHandle
}

// deletePVOfMissingNode deletes a PV whose node no longer exists: immediately if a user deleted the PV, otherwise after
// nodeGoneTimeout.
func (c *controller) deletePVOfMissingNode(ctx context.Context, v *corev1.PersistentVolume, node string) (time.Duration, error) {
	since, err := time.Parse(time.RFC3339, v.Annotations[nodeGoneSinceAnnotation])
	if err != nil && v.DeletionTimestamp == nil {
		next := v.DeepCopy()
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, nodeGoneSinceAnnotation, c.clock.Now().UTC().Format(time.RFC3339))
		c.events.Record(v, corev1.EventTypeWarning, "VolumeFailedDelete", fmt.Sprintf("node %s is gone, and with it the disk of this volume. If the host joins again within a day, the volume is deleted there; "+
			"run `kubectl delete pv %s` to stop waiting", node, v.Name))
		return nodeGoneTimeout, c.updateVolume(ctx, next)
	}
	if v.DeletionTimestamp == nil {
		if left := nodeGoneTimeout - c.elapsedTime.Since(since); left > 0 {
			return left, nil
		}
	}
	c.events.Record(v, corev1.EventTypeWarning, "VolumeForgotten", fmt.Sprintf("node %s is gone: the data of volume %s was not deleted. If the host rejoins, the volume still uses space in the pool", node, v.Spec.CSI.VolumeHandle))
	return 0, c.deletePV(ctx, v)
}

// deletePV deletes a PV and removes its finalizer, once nothing remains to be done on the node.
func (c *controller) deletePV(ctx context.Context, v *corev1.PersistentVolume) error {
	api := c.client.CoreV1().PersistentVolumes()
	if v.DeletionTimestamp == nil {
		err := api.Delete(ctx, v.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(v.UID))})
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
			return fmt.Errorf("delete volume %s: %w", v.Name, err)
		}
	}
	return c.removeFinalizer(ctx, v)
}

func (c *controller) removeFinalizer(ctx context.Context, v *corev1.PersistentVolume) error {
	current, err := c.client.CoreV1().PersistentVolumes().Get(ctx, v.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && current.UID != v.UID {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read volume %s: %w", v.Name, err)
	}
	runtime.DropFinalizer(current, finalizer)
	return c.updateVolume(ctx, current)
}
