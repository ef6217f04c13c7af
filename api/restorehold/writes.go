package restorehold

import (
	"fmt"
	"path"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// ClaimPrefix begins the Volume of a Write to a PVC. The PVC's name follows.
const ClaimPrefix = "PVC "

// Write is the write access of a container to a volume that outlives its pod.
type Write struct {
	// Volume identifies the volume within a namespace, in words for an operator.
	Volume           string
	Container, Image string
}

// Writes returns the write access of a pod to PVCs, and to the NFS exports and iSCSI targets that it names itself.
func Writes(spec *corev1.PodSpec) (writes []Write) {
	for i := range spec.Volumes {
		name, volume := spec.Volumes[i].Name, writableVolume(&spec.Volumes[i])
		if volume == "" {
			continue
		}
		for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
			if slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == name && !m.ReadOnly }) ||
				slices.ContainsFunc(c.VolumeDevices, func(d corev1.VolumeDevice) bool { return d.Name == name }) {
				writes = append(writes, Write{Volume: volume, Container: c.Name, Image: c.Image})
			}
		}
	}
	return writes
}

func writableVolume(v *corev1.Volume) string {
	switch {
	case v.PersistentVolumeClaim != nil && !v.PersistentVolumeClaim.ReadOnly:
		return ClaimPrefix + v.PersistentVolumeClaim.ClaimName
	case v.NFS != nil && !v.NFS.ReadOnly:
		return "NFS export " + v.NFS.Server + ":" + path.Clean(v.NFS.Path)
	case v.ISCSI != nil && !v.ISCSI.ReadOnly:
		return fmt.Sprintf("iSCSI target %s LUN %d", v.ISCSI.IQN, v.ISCSI.Lun)
	}
	return ""
}
