package volumes

import (
	"math"
	"slices"
	"strconv"

	v1 "k8s.io/api/core/v1"
)

// gidAnnotation on a PersistentVolume names the group that has access to its files.
const gidAnnotation = "pv.beta.kubernetes.io/gid"

// SupplementalGroups returns groups and those that the pod's PersistentVolumes name in the annotation
// pv.beta.kubernetes.io/gid. As with kubelet, every container of the pod gets them, and a value that is no group ID is
// ignored. It is called after Prepare.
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
