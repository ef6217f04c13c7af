package diskprovisioner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// preResizeAnnotation holds, on a PV, the PVC's size before an expansion, until the file system has been resized.
const preResizeAnnotation = "volume.alpha.kubernetes.io/pre-resize-capacity"

// needsExpansion reports whether a bound PVC requests more than its capacity.
func needsExpansion(claim *corev1.PersistentVolumeClaim) bool {
	return claim.Status.Phase == corev1.ClaimBound && claim.Spec.Resources.Requests.Storage().Cmp(*claim.Status.Capacity.Storage()) > 0
}

// expansionTarget returns the size to which a PVC's volume should be expanded now, or nil for none. The node's part of
// an earlier expansion has to finish first.
func expansionTarget(claim *corev1.PersistentVolumeClaim, v *corev1.PersistentVolume) *resource.Quantity {
	if !needsExpansion(claim) || v.Spec.ClaimRef == nil || v.Spec.ClaimRef.UID != claim.UID {
		return nil
	}
	requested, current := claim.Spec.Resources.Requests.Storage(), v.Spec.Capacity.Storage()
	allocated, ok := claim.Status.AllocatedResources[corev1.ResourceStorage]
	resizeStatus := claim.Status.AllocatedResourceStatuses[corev1.ResourceStorage]
	switch resizeStatus {
	case corev1.PersistentVolumeClaimNodeResizePending, corev1.PersistentVolumeClaimNodeResizeInProgress:
		if ok && current.Cmp(allocated) >= 0 {
			return nil // the node is still resizing
		}
		return requested
	case corev1.PersistentVolumeClaimNodeResizeInfeasible:
		if ok {
			return &allocated // the node retries the same size
		}
	case corev1.PersistentVolumeClaimControllerResizeInProgress:
		// It is unknown whether the node performed this expansion, so complete it even if the request has been lowered
		// since.
		if ok && allocated.Cmp(*requested) > 0 {
			return &allocated
		}
	}
	return requested
}

// expand performs the next step of a PVC's expansion.
func (c *controller) expand(ctx context.Context, claim *corev1.PersistentVolumeClaim) (time.Duration, error) {
	v, err := c.volumes.Get(claim.Spec.VolumeName)
	if apierrors.IsNotFound(err) {
		return 0, nil
	}
	if err != nil || !isOwnVolume(v) {
		return 0, err
	}
	to := expansionTarget(claim, v)
	if to == nil {
		return 0, nil
	}
	name := nodeNameForPV(v)
	if node, err := c.nodeAt(name); err != nil || !kubenode.IsReady(node) {
		c.recordEvent(claim, corev1.EventTypeWarning, "VolumeResizeFailed", fmt.Sprintf("the volume is on node %s, which is not ready: it will be expanded when the node is ready again", name))
		return recheckInterval, nil
	}
	backoffKey := "expansion to " + to.String()
	if c.inBackoff(claim, backoffKey) {
		return recheckInterval, nil
	}
	marked, err := c.setResizeStatus(ctx, claim, corev1.PersistentVolumeClaimControllerResizeInProgress, to, corev1.PersistentVolumeClaimResizing, "")
	if err != nil {
		return 0, err
	}
	if marked != claim {
		c.events.Record(claim, corev1.EventTypeNormal, "Resizing", fmt.Sprintf("%s is expanding volume %s to %s", describeLocation(name), v.Name, disks.Bytes(to.Value())))
	}
	claim = marked
	callCtx, cancel := context.WithTimeout(ctx, nodeRequestTimeout)
	defer cancel()
	response := &csi.ControllerExpandVolumeResponse{}
	err = c.nodeClient.Call(callCtx, name, "ControllerExpandVolume", &csi.ControllerExpandVolumeRequest{
		VolumeId: v.Spec.CSI.VolumeHandle, CapacityRange: &csi.CapacityRange{RequiredBytes: to.Value()},
		VolumeCapability: csiVolumeCapability(v.Spec.VolumeMode, v.Spec.CSI.FSType, v.Spec.MountOptions),
	}, response)
	if err != nil {
		if status.Code(err) != codes.Aborted { // Aborted means that the expansion is in progress
			c.recordEvent(claim, corev1.EventTypeWarning, "VolumeResizeFailed", errorMessage(err))
		}
		if !isDriverRefusal(err) {
			return 0, runtime.Silent(fmt.Errorf("volume %s: %w", v.Name, err))
		}
		_, err = c.setResizeStatus(ctx, claim, corev1.PersistentVolumeClaimControllerResizeInfeasible, nil, corev1.PersistentVolumeClaimControllerResizeError, errorMessage(err))
		if err != nil { // Until the refusal is recorded, a backoff would also delay a lowered request.
			return recheckInterval, err
		}
		c.startBackoff(claim, backoffKey)
		return recheckInterval, nil
	}
	c.queue.AddAfter(nodeKeyPrefix+name, poolRefreshDebounce)
	return 0, c.recordExpansion(ctx, claim, v, max(response.GetCapacityBytes(), to.Value()), response.GetNodeExpansionRequired())
}

// recordExpansion writes the new size to the PV and updates the PVC's status.
func (c *controller) recordExpansion(ctx context.Context, claim *corev1.PersistentVolumeClaim, v *corev1.PersistentVolume, bytes int64, needsNodeResize bool) error {
	size := *resource.NewQuantity(bytes, resource.BinarySI)
	next := v.DeepCopy()
	next.Spec.Capacity[corev1.ResourceStorage] = size
	if _, ok := v.Annotations[preResizeAnnotation]; !ok && needsNodeResize {
		metav1.SetMetaDataAnnotation(&next.ObjectMeta, preResizeAnnotation, claim.Status.Capacity.Storage().String())
	}
	if _, err := c.client.CoreV1().PersistentVolumes().Update(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("write the size of volume %s: %w", v.Name, err)
	}
	if needsNodeResize {
		_, err := c.setResizeStatus(ctx, claim, corev1.PersistentVolumeClaimNodeResizePending, nil, corev1.PersistentVolumeClaimFileSystemResizePending,
			"Waiting for user to (re-)start a pod to finish file system resize of volume on node.")
		c.events.Record(claim, corev1.EventTypeNormal, "FileSystemResizeRequired", "Require file system resize of volume on node")
		return err
	}
	done := claim.DeepCopy()
	done.Status.Capacity[corev1.ResourceStorage] = size
	delete(done.Status.AllocatedResourceStatuses, corev1.ResourceStorage)
	done.Status.Conditions = withoutResizeConditions(done.Status.Conditions)
	if _, err := c.client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus(ctx, done, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("write the size of claim %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	c.events.Record(claim, corev1.EventTypeNormal, "VolumeResizeSuccessful", "Resize volume succeeded")
	return nil
}

// setResizeStatus writes the resize status of a PVC. A nil size leaves the allocated size unchanged.
func (c *controller) setResizeStatus(ctx context.Context, claim *corev1.PersistentVolumeClaim, resizeStatus corev1.ClaimResourceStatus, to *resource.Quantity,
	cond corev1.PersistentVolumeClaimConditionType, message string) (*corev1.PersistentVolumeClaim, error) {
	if was, ok := claim.Status.AllocatedResources[corev1.ResourceStorage]; claim.Status.AllocatedResourceStatuses[corev1.ResourceStorage] == resizeStatus &&
		(to == nil || ok && was.Cmp(*to) == 0) && slices.ContainsFunc(claim.Status.Conditions, func(have corev1.PersistentVolumeClaimCondition) bool {
		return have.Type == cond && have.Message == message
	}) {
		return claim, nil
	}
	next := claim.DeepCopy()
	st := &next.Status
	if st.AllocatedResourceStatuses == nil {
		st.AllocatedResourceStatuses = map[corev1.ResourceName]corev1.ClaimResourceStatus{}
	}
	st.AllocatedResourceStatuses[corev1.ResourceStorage] = resizeStatus
	if to != nil {
		if st.AllocatedResources == nil {
			st.AllocatedResources = corev1.ResourceList{}
		}
		st.AllocatedResources[corev1.ResourceStorage] = *to
	}
	st.Conditions = append(withoutResizeConditions(st.Conditions), corev1.PersistentVolumeClaimCondition{
		Type: cond, Status: corev1.ConditionTrue, LastTransitionTime: metav1.NewTime(c.clock.Now()), Message: message,
	})
	updated, err := c.client.CoreV1().PersistentVolumeClaims(claim.Namespace).UpdateStatus(ctx, next, metav1.UpdateOptions{})
	if err != nil {
		return claim, fmt.Errorf("write the resize status of PVC %s/%s: %w", claim.Namespace, claim.Name, err)
	}
	return updated, nil
}

// withoutResizeConditions returns the conditions that are unrelated to resizing.
func withoutResizeConditions(all []corev1.PersistentVolumeClaimCondition) []corev1.PersistentVolumeClaimCondition {
	return slices.DeleteFunc(slices.Clone(all), func(c corev1.PersistentVolumeClaimCondition) bool {
		switch c.Type {
		case corev1.PersistentVolumeClaimResizing, corev1.PersistentVolumeClaimFileSystemResizePending,
			corev1.PersistentVolumeClaimControllerResizeError, corev1.PersistentVolumeClaimNodeResizeError:
			return true
		}
		return false
	})
}
