package attachdetach

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const (
	// unverifiedAnnotation is on a Node from a restore until its VolumeAttachments agree with what the node reports.
	unverifiedAnnotation = "tripod.dev/attachments-unverified"
	// volumesNotReportedMarker is the only entry of a restored Node's volumesInUse. The node agent owns that list and always
	// writes it as a whole, so the entry disappears exactly when the node reports to the restored cluster. That holds
	// for every release of noded and for kubelet.
	volumesNotReportedMarker corev1.UniqueVolumeName = "tripod.dev/not-reported-since-restore"
)

// MarkRestored changes a Node from a snapshot so that nothing relies on what the snapshot says about its volumes. It
// must be applied before the restored API serves: a node mounts a volume as soon as it finds it in volumesAttached. It
// returns false, and changes nothing, for a node whose volumes this controller does not attach.
func MarkRestored(node *corev1.Node) bool {
	if node.Annotations[managed] != "true" {
		return false
	}
	node.Annotations[unverifiedAnnotation] = "true"
	node.Status.VolumesAttached = nil
	node.Status.VolumesInUse = []corev1.UniqueVolumeName{volumesNotReportedMarker}
	return true
}

func hasUnverifiedAttachments(node *corev1.Node) bool {
	return node != nil && node.Annotations[unverifiedAnnotation] != ""
}

func awaitsVolumesInUseReport(node *corev1.Node) bool {
	return slices.Contains(node.Status.VolumesInUse, volumesNotReportedMarker)
}

// mayHaveUntrackedMounts reports whether the node may have mounted volumes that no VolumeAttachment shows. No timeout ends that:
// a node that is cut off from the API still writes to its disks.
func mayHaveUntrackedMounts(node *corev1.Node) bool {
	return hasUnverifiedAttachments(node) && node.Annotations[managed] == "true" && !outOfService(node)
}

// unverifiedNodes returns the sorted names of the nodes for which single-node volumes wait.
func (c *controller) unverifiedNodes() ([]string, error) {
	all, err := c.nodes.List(labels.Everything())
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	var names []string
	for _, n := range all {
		if mayHaveUntrackedMounts(n) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// reconcileRestoredAttachments makes the VolumeAttachments of a restored node match the volumes that it reports, and then removes
// unverifiedAnnotation. An attachment that the node does not use is deleted even if a pod needs it: the storage system
// may have moved the volume since the snapshot, so the driver has to attach it again.
func (c *controller) reconcileRestoredAttachments(ctx context.Context, node *corev1.Node, have []held) error {
	if awaitsVolumesInUseReport(node) && !outOfService(node) {
		return nil
	}
	var errs []error
	for _, h := range have {
		if h.va.DeletionTimestamp == nil && (!inUse(node, h) || outOfService(node)) {
			errs = append(errs, c.detach(ctx, node.Name, h))
		}
	}
	if outOfService(node) {
		return errors.Join(errs...)
	}
	missing, err := c.volumesInUseWithoutAttachment(node, have)
	if err != nil {
		return err
	}
	for _, v := range missing {
		errs = append(errs, c.create(ctx, node.Name, v))
	}
	// Other nodes are reconciled from the same cache, so the annotation stays until the cache shows these changes.
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	next := node.DeepCopy()
	delete(next.Annotations, unverifiedAnnotation)
	if _, err := c.client.CoreV1().Nodes().UpdateStatus(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("mark the attachments of node %s as verified: %w", node.Name, err)
	}
	return nil
}

// volumesInUseWithoutAttachment returns the volumes that the node reports in use and has no VolumeAttachment for. A volume without a
// PersistentVolume is left out, because no pod of the restored cluster can name it.
func (c *controller) volumesInUseWithoutAttachment(node *corev1.Node, have []held) ([]attachable, error) {
	names := slices.DeleteFunc(slices.Clone(node.Status.VolumesInUse), func(name corev1.UniqueVolumeName) bool {
		return slices.ContainsFunc(have, func(h held) bool { return h.is(name, node.Name) })
	})
	if len(names) == 0 {
		return nil, nil
	}
	all, err := c.volumes.List(labels.Everything())
	if err != nil {
		return nil, fmt.Errorf("list PersistentVolumes: %w", err)
	}
	var out []attachable
	for _, pv := range all {
		v := attachable{persistent: pv.Name}
		v.driver, v.handle = source(pv)
		if slices.Contains(names, v.unique()) {
			out = append(out, v)
		}
	}
	return out, nil
}

func (c *controller) reportUnverifiedNodes(v attachable, nodes []string) {
	const most = 5
	names := strings.Join(nodes[:min(len(nodes), most)], ", ")
	if len(nodes) > most {
		names += fmt.Sprintf(" and %d more", len(nodes)-most)
	}
	c.tell(v.pod, corev1.EventTypeWarning, "FailedAttachVolume", fmt.Sprintf("Volume %q is not attached yet: the cluster was restored, and these nodes have not reported "+
		"which volumes they have mounted: %s. If a node is powered off, run `kubectl taint node NAME %s=:NoExecute` or delete the Node", v.persistent, names, corev1.TaintNodeOutOfService))
}
