package attachdetach

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// iscsiAttacherName is the attacher name in the VolumeAttachments of iSCSI volumes. Every node can reach a target, so attaching
// needs no action there. But two nodes that mounted the same disk would corrupt its file system, so a node still waits
// until the disk is attached to it, as kubelet does.
const iscsiAttacherName = "iscsi.tripod.dev"

// iscsiHandle identifies a disk independently of its target's portals. It must match nodeagent/volumes/iscsi.
func iscsiHandle(s *corev1.ISCSIPersistentVolumeSource) string {
	return fmt.Sprintf("%s:%d", s.IQN, s.Lun)
}

// markISCSIAttached marks the iSCSI VolumeAttachments of a node as attached, because no CSI driver does it for them.
func (c *controller) markISCSIAttached(ctx context.Context, node string) error {
	for _, va := range c.onNode.Get(node) {
		if va.Spec.Attacher != iscsiAttacherName || va.Status.Attached || va.DeletionTimestamp != nil {
			continue
		}
		next := va.DeepCopy()
		next.Status.Attached = true
		if _, err := c.client.StorageV1().VolumeAttachments().UpdateStatus(ctx, next, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("attach iSCSI volume to node %s: %w", node, err)
		}
	}
	return nil
}
