package volumes

import v1 "k8s.io/api/core/v1"

// Plugin returns the name of a volume's plugin as it appears in kubelet's metrics.
func (m *Manager) Plugin(pod *v1.Pod, v *v1.Volume) string {
	name := "unknown"
	switch {
	case v.EmptyDir != nil:
		name = "empty-dir"
	case v.HostPath != nil:
		name = "host-path"
	case v.ConfigMap != nil:
		name = "configmap"
	case v.Secret != nil:
		name = "secret"
	case v.DownwardAPI != nil:
		name = "downward-api"
	case v.Projected != nil:
		name = "projected"
	case v.Image != nil:
		name = "image"
	case v.NFS != nil:
		name = "nfs"
	case v.ISCSI != nil:
		name = "iscsi"
	case v.CSI != nil:
		name = "csi:" + v.CSI.Driver
	case claimed(v):
		if b, ok := m.readCheckpoint(pod.UID, v.Name); ok {
			name = pluginNameForPV(b.PV)
		}
	}
	return "kubernetes.io/" + name
}

func pluginNameForPV(pv *v1.PersistentVolume) string {
	switch {
	case pv.Spec.CSI != nil:
		return "csi:" + pv.Spec.CSI.Driver
	case pv.Spec.Local != nil:
		return "local-volume"
	case pv.Spec.HostPath != nil:
		return "host-path"
	case pv.Spec.NFS != nil:
		return "nfs"
	case pv.Spec.ISCSI != nil:
		return "iscsi"
	}
	return "unknown"
}
