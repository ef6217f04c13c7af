package coordinator

import (
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// systemDirs belong to the host or to the node agent.
var systemDirs = []string{
	"/boot", "/dev", "/etc", "/lib", "/opt/cni", "/proc", "/run", "/sys", "/tmp", "/usr",
	"/var/lib/containerd", "/var/lib/kubelet", "/var/lib/noded", "/var/log", "/var/run",
}

// mayHoldData reports whether a volume without a PVC may hold an application's data.
func mayHoldData(pod *corev1.Pod, v corev1.Volume) bool {
	switch {
	case v.CSI != nil: // Drivers that provide secrets and certificates require read-only volumes.
		return !ptr.Deref(v.CSI.ReadOnly, false) && isMountedWritable(pod, v.Name)
	case v.HostPath != nil:
		return !isSystemPath(pod, v.HostPath) && isMountedWritable(pod, v.Name)
	}
	return v.NFS != nil || v.ISCSI != nil
}

func isMountedWritable(pod *corev1.Pod, name string) bool {
	return slices.ContainsFunc(slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers), func(c corev1.Container) bool {
		return slices.ContainsFunc(c.VolumeMounts, func(m corev1.VolumeMount) bool { return m.Name == name && !m.ReadOnly })
	})
}

func isSystemPath(pod *corev1.Pod, source *corev1.HostPathVolumeSource) bool {
	switch ptr.Deref(source.Type, corev1.HostPathUnset) {
	case corev1.HostPathSocket, corev1.HostPathCharDev:
		return true
	case corev1.HostPathBlockDev:
		return false
	}
	name := path.Clean(source.Path)
	isIn := func(dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }
	if owner := metav1.GetControllerOf(pod); owner != nil && owner.Kind == "DaemonSet" && isIn("/var") {
		return true // Log shippers and network agents keep the state of their node there.
	}
	return name == "/" || slices.ContainsFunc(systemDirs, isIn)
}
