package volumes

import (
	"math"
	"slices"
	"strconv"

	v1 "k8s.io/api/core/v1"
)

// gidAnnotation on a PersistentVolume names the group that has access to its files.
const gidAnnotation = "pv.beta.kubernetes.io/gid"

// SupplementalGroups returns groups plus the GIDs in the pv.beta.kubernetes.io/gid annotations of the pod's
// PersistentVolumes. As with kubelet, they apply to every container of the pod, and invalid values are ignored. Call it
// after Prepare.
func (m *Manager) SupplementalGroups(pod *v1.Pod, groups []int64) []int64 {
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if !claimed(v) {
			continue
		}
		b, ok := m.readCheckpoint(pod.UID, v.Name)
		if !ok {
			continue
		}
		gid, err := strconv.ParseInt(b.PV.Annotations[gidAnnotation], 10, 64)
		if err == nil && gid >= 0 && gid <= math.MaxInt32 && !slices.Contains(groups, gid) {
			groups = append(slices.Clip(groups), gid)
		}
	}
	return groups
}
