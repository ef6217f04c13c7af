package peer

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// claim is what a warning needs to know about a PVC.
type claim struct {
	Namespace string    `json:"namespace"`
	Name      string    `json:"name"`
	UID       types.UID `json:"uid"`
	// SizeBytes is the larger of the requested and the actual size.
	SizeBytes  int64 `json:"sizeBytes"`
	Expandable bool  `json:"expandable,omitempty"`
	// Written is set if a pod may write to the volume. A read-only volume is often full by design.
	Written bool `json:"written,omitempty"`
}

// claimUse is a PVC with the sorted nodes of the pods that use it. The node of an unscheduled pod is "".
type claimUse struct {
	claim
	nodes []string
}

// findClaimUses returns every PVC by NAMESPACE/NAME.
func findClaimUses(claims []*corev1.PersistentVolumeClaim, classes []*storagev1.StorageClass, pods []*podtable.Row) map[string]claimUse {
	expandable := map[string]bool{}
	for _, class := range classes {
		expandable[class.Name] = ptr.Deref(class.AllowVolumeExpansion, false)
	}
	uses, readOnly := make(map[string]claimUse, len(claims)), map[string]bool{}
	for _, c := range claims {
		key := c.Namespace + "/" + c.Name
		uses[key] = claimUse{claim: claim{
			Namespace: c.Namespace, Name: c.Name, UID: c.UID, Expandable: expandable[ptr.Deref(c.Spec.StorageClassName, "")],
			SizeBytes: max(c.Spec.Resources.Requests.Storage().Value(), c.Status.Capacity.Storage().Value()),
		}}
		if slices.Equal(c.Spec.AccessModes, []corev1.PersistentVolumeAccessMode{corev1.ReadOnlyMany}) {
			readOnly[key] = true
		}
	}
	for _, pod := range pods {
		if pod.Terminal() {
			continue
		}
		for i := range pod.Volumes {
			var key string
			writes := true
			switch v := &pod.Volumes[i]; {
			case v.PersistentVolumeClaim != nil:
				key, writes = pod.Namespace+"/"+v.PersistentVolumeClaim.ClaimName, !v.PersistentVolumeClaim.ReadOnly
			case v.Ephemeral != nil:
				key = pod.Namespace + "/" + pod.Name + "-" + v.Name
			}
			if use, exists := uses[key]; exists {
				use.nodes, use.Written = append(use.nodes, pod.NodeName), use.Written || writes && !readOnly[key]
				uses[key] = use
			}
		}
	}
	for _, use := range uses {
		slices.Sort(use.nodes)
	}
	return uses
}
