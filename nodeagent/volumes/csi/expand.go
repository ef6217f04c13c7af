package csi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/nodeagent/csi"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// noNodeExpansionAnnotation marks a PVC whose volume needs no expansion on the node.
const noNodeExpansionAnnotation = "volume.kubernetes.io/node-expansion-not-required"

// keyExpandedSize is the record key for the volume's size after its last expansion on this node.
const keyExpandedSize = "size"

// expansion is a pending expansion of a volume on this node.
type expansion struct {
	targetSize resource.Quantity
	// updatePVC is true if this node must update the PVC's status, and false if another node already has.
	updatePVC bool
}

// pendingExpansion reports whether the volume must be expanded on this node. recordedSize is the size in its staging
// record.
func pendingExpansion(pv *v1.PersistentVolume, claim *v1.PersistentVolumeClaim, recordedSize string) (expansion, bool) {
	to, reported := pv.Spec.Capacity[v1.ResourceStorage], claim.Status.Capacity[v1.ResourceStorage]
	state := claim.Status.AllocatedResourceStatuses[v1.ResourceStorage]
	if reported.Cmp(to) >= 0 && state == "" {
		// Another node may have completed the expansion of a ReadWriteMany volume that still has its old size on this
		// node.
		old, err := resource.ParseQuantity(recordedSize)
		_, none := claim.Annotations[noNodeExpansionAnnotation]
		return expansion{targetSize: to}, err == nil && old.Cmp(to) < 0 && !none && slices.Contains(claim.Spec.AccessModes, v1.ReadWriteMany)
	}
	to, due := kind.NodeExpansionPending(pv, claim)
	return expansion{to, true}, due
}

// expandIfNeeded performs a pending expansion and updates the PVC's status. The volume must be published to the pod.
func (m *Volumes) expandIfNeeded(ctx context.Context, d *csi.Driver, v volume) error {
	if v.PV == nil || v.Claim == nil || v.readOnly() {
		return nil
	}
	dir := m.stagingRecordDir(v)
	r, err := readRecord(dir)
	if err != nil || r == nil {
		return err
	}
	g, needed := pendingExpansion(v.PV, v.Claim, r[keyExpandedSize])
	if !needed {
		now := v.PV.Spec.Capacity[v1.ResourceStorage]
		if reported := v.Claim.Status.Capacity[v1.ResourceStorage]; r[keyExpandedSize] == "" && reported.Cmp(now) >= 0 {
			r[keyExpandedSize] = now.String()
			return r.write(dir)
		}
		return nil
	}
	if r[keyRefusedSize] == g.targetSize.String() {
		return nil
	}
	if g.updatePVC {
		next := v.Claim.DeepCopy()
		if next.Status.AllocatedResourceStatuses[v1.ResourceStorage] == v1.PersistentVolumeClaimNodeResizePending {
			next.Status.AllocatedResourceStatuses[v1.ResourceStorage] = v1.PersistentVolumeClaimNodeResizeInProgress
			if err := m.patchPVCStatus(ctx, v, next); err != nil {
				return err
			}
		}
	}
	if err := m.expand(ctx, d, v, g.targetSize); err != nil {
		return m.handleExpandError(ctx, v, r, g, err)
	}
	r[keyExpandedSize] = g.targetSize.String()
	delete(r, keyRefusedSize)
	if err := r.write(dir); err != nil {
		return err
	}
	if !g.updatePVC {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	return v.MarkExpanded(ctx, m.cfg.Client, g.targetSize)
}

// keyRefusedSize is the record key for a size to which the driver refused to expand the volume online.
const keyRefusedSize = "refusedSize"

func (m *Volumes) expand(ctx context.Context, d *csi.Driver, v volume, to resource.Quantity) error {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	can, err := d.Can(ctx, spec.NodeServiceCapability_RPC_EXPAND_VOLUME)
	if err != nil || !can {
		return err // without this capability, the controller's expansion is sufficient
	}
	req := &spec.NodeExpandVolumeRequest{VolumeId: v.handle, VolumePath: m.publishTargetPath(v), CapacityRange: &spec.CapacityRange{RequiredBytes: to.Value()}}
	if req.VolumeCapability, err = m.volumeCapability(ctx, d, v); err != nil {
		return err
	}
	stages, err := d.Can(ctx, spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME)
	if err != nil {
		return err
	}
	if stages {
		req.StagingTargetPath = m.stagingTarget(v)
	}
	if req.Secrets, err = m.getSecretData(ctx, v.PV.Spec.CSI.NodeExpandSecretRef, "nodeExpandSecretRef"); err != nil {
		return err
	}
	_, err = d.NodeExpandVolume(ctx, req)
	return err
}

// handleExpandError reports a failed expansion in the PVC's status. If the driver refuses online expansion, the pod is
// not blocked, and the call is repeated when the volume is next staged.
func (m *Volumes) handleExpandError(ctx context.Context, v volume, r record, g expansion, err error) error {
	expandErr := fmt.Errorf("NodeExpandVolume failed for volume %q: driver %s: %w", v.name, v.driver, err)
	if !csi.IsFinalError(err) || !g.updatePVC {
		return expandErr
	}
	next := v.Claim.DeepCopy()
	switch status.Code(err) {
	case codes.InvalidArgument, codes.OutOfRange, codes.NotFound:
		if next.Status.AllocatedResourceStatuses == nil {
			next.Status.AllocatedResourceStatuses = map[v1.ResourceName]v1.ClaimResourceStatus{}
		}
		next.Status.AllocatedResourceStatuses[v1.ResourceStorage] = v1.PersistentVolumeClaimNodeResizeInfeasible
	}
	next.Status.Conditions = append(slices.DeleteFunc(next.Status.Conditions, func(c v1.PersistentVolumeClaimCondition) bool {
		return c.Type == v1.PersistentVolumeClaimNodeResizeError
	}), v1.PersistentVolumeClaimCondition{Type: v1.PersistentVolumeClaimNodeResizeError, Status: v1.ConditionTrue, LastTransitionTime: metav1.Now(),
		Message: fmt.Sprintf("failed to expand pvc with %v", err)})
	patchErr := m.patchPVCStatus(ctx, v, next)
	if status.Code(err) != codes.FailedPrecondition {
		return errors.Join(expandErr, patchErr)
	}
	r[keyRefusedSize] = g.targetSize.String()
	if v.Warn != nil {
		v.Warn("VolumeResizeFailed", expandErr.Error())
	}
	return errors.Join(patchErr, r.write(m.stagingRecordDir(v)))
}

// patchPVCStatus sets the PVC's status to that of next. It fails if the PVC has changed concurrently.
func (m *Volumes) patchPVCStatus(ctx context.Context, v volume, next *v1.PersistentVolumeClaim) error {
	ctx, cancel := context.WithTimeout(ctx, m.cfg.Timeout)
	defer cancel()
	return v.PatchPVCStatus(ctx, m.cfg.Client, next)
}
