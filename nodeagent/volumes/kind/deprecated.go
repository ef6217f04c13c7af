package kind

import (
	"context"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes"
)

// Place is the former name of Location.
//
// Deprecated: Use [Location].
type Place = Location

// Unfit is the former name of NodeUnfitError.
//
// Deprecated: Use [NodeUnfitError].
type Unfit = NodeUnfitError

// Due is the former name of NodeExpansionPending.
//
// Deprecated: Use [NodeExpansionPending].
func Due(pv *v1.PersistentVolume, claim *v1.PersistentVolumeClaim) (resource.Quantity, bool) {
	return NodeExpansionPending(pv, claim)
}

// Grown is the former name of ExpandedPVC.
//
// Deprecated: Use [ExpandedPVC].
func Grown(claim *v1.PersistentVolumeClaim, to resource.Quantity) *v1.PersistentVolumeClaim {
	return ExpandedPVC(claim, to)
}

// HasGrown is the former name of MarkExpanded.
//
// Deprecated: Use [Volume.MarkExpanded].
func (v *Volume) HasGrown(ctx context.Context, client kubernetes.Interface, to resource.Quantity) error {
	return v.MarkExpanded(ctx, client, to)
}

// Tell is the former name of PatchPVCStatus.
//
// Deprecated: Use [Volume.PatchPVCStatus].
func (v *Volume) Tell(ctx context.Context, client kubernetes.Interface, next *v1.PersistentVolumeClaim) error {
	return v.PatchPVCStatus(ctx, client, next)
}
