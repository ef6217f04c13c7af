package nodeagent

import (
	"context"
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// exemptWhileMounting implements volumes.Manager.BeforeWrite.
func (a *Agent) exemptWhileMounting(ctx context.Context, v *kind.Volume) error {
	if !secondMountCanCorrupt(v, a.cfg.NodeName) {
		return nil
	}
	return a.fencing.ExemptWhileMounting(ctx, v.Pod)
}

// secondMountCanCorrupt reports whether a replacement of the pod would mount a CSI or iSCSI volume on another node, with
// nothing but fencing to keep the two mounts apart.
func secondMountCanCorrupt(v *kind.Volume, node string) bool {
	switch {
	case v.PV == nil:
		return v.Source.ISCSI != nil // An inline CSI volume ends with its pod.
	case metav1.IsControlledBy(v.Claim, v.Pod), podclass.IsLocal(v.PV, node):
		return false
	case v.PV.Spec.CSI == nil:
		return true
	}
	return v.PV.Spec.CSI.Driver != discard.CephDriver && !slices.Contains(v.PV.Spec.AccessModes, v1.ReadWriteMany)
}
