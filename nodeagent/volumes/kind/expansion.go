package kind

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes"
)

// NodeExpansionPending returns the target size and whether the node must now expand the PVC's volume. The resizer that
// enlarged the underlying storage signals this in the PersistentVolume and in the PVC's status.
func NodeExpansionPending(pv *v1.PersistentVolume, claim *v1.PersistentVolumeClaim) (resource.Quantity, bool) {
	if pv == nil || claim == nil {
		return resource.Quantity{}, false
	}
	to, reported := pv.Spec.Capacity[v1.ResourceStorage], claim.Status.Capacity[v1.ResourceStorage]
	allocated, hasAllocated := claim.Status.AllocatedResources[v1.ResourceStorage]
	switch claim.Status.AllocatedResourceStatuses[v1.ResourceStorage] {
	case v1.PersistentVolumeClaimNodeResizePending, v1.PersistentVolumeClaimNodeResizeInProgress:
		if hasAllocated {
			to = allocated
		}
		return to, true
	case "": // older resizers do not set a resize status
		return to, !hasAllocated && reported.Cmp(to) < 0
	}
	return to, false // the controller has not finished, or the expansion is infeasible
}

// ExpandedPVC returns a copy of the PVC whose status shows a completed expansion to the given size.
func ExpandedPVC(claim *v1.PersistentVolumeClaim, to resource.Quantity) *v1.PersistentVolumeClaim {
	next := claim.DeepCopy()
	if next.Status.Capacity == nil {
		next.Status.Capacity = v1.ResourceList{}
	}
	next.Status.Capacity[v1.ResourceStorage] = to
	delete(next.Status.AllocatedResourceStatuses, v1.ResourceStorage)
	next.Status.Conditions = slices.DeleteFunc(next.Status.Conditions, func(c v1.PersistentVolumeClaimCondition) bool {
		switch c.Type {
		case v1.PersistentVolumeClaimFileSystemResizePending, v1.PersistentVolumeClaimResizing, v1.PersistentVolumeClaimControllerResizeError, v1.PersistentVolumeClaimNodeResizeError:
			return true
		}
		return false
	})
	return next
}

// MarkExpanded reports a completed expansion in the PVC's status and in events. The events use kubelet's wording,
// because users and tools search for it.
func (v *Volume) MarkExpanded(ctx context.Context, client kubernetes.Interface, to resource.Quantity) error {
	if err := v.PatchPVCStatus(ctx, client, ExpandedPVC(v.Claim, to)); err != nil {
		return err
	}
	if v.Note != nil {
		v.Note("FileSystemResizeSuccessful", fmt.Sprintf("MountVolume.NodeExpandVolume succeeded for volume %q %s", v.PV.Name, v.Pod.Spec.NodeName))
	}
	return nil
}

// PatchPVCStatus sets the PVC's status to that of next. It fails if the PVC has changed concurrently.
func (v *Volume) PatchPVCStatus(ctx context.Context, client kubernetes.Interface, next *v1.PersistentVolumeClaim) error {
	a, err := json.Marshal(v.Claim)
	if err != nil {
		return err
	}
	b, err := json.Marshal(next)
	if err != nil {
		return err
	}
	patch, err := strategicpatch.CreateTwoWayMergePatch(a, b, v1.PersistentVolumeClaim{})
	if err != nil {
		return err
	}
	var fields map[string]any
	if err := json.Unmarshal(patch, &fields); err != nil || len(fields) == 0 {
		return err
	}
	fields["metadata"] = map[string]any{"resourceVersion": v.Claim.ResourceVersion}
	if patch, err = json.Marshal(fields); err != nil {
		return err
	}
	got, err := client.CoreV1().PersistentVolumeClaims(next.Namespace).Patch(ctx, next.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if err != nil {
		return fmt.Errorf("update the resize status of PVC %s/%s: %w", next.Namespace, next.Name, err)
	}
	v.Claim = got
	return nil
}
