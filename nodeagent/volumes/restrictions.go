package volumes

import (
	"path"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// MountRestrictions returns the nosuid, nodev and noexec flags that the mountOptions of a container's PersistentVolumes
// set. The map key is the clean, absolute mount path in the container. Call it after Mounts.
func (m *Manager) MountRestrictions(pod *v1.Pod, c *v1.Container) map[string][]string {
	out := map[string][]string{}
	for _, vm := range c.VolumeMounts {
		if v := volumeOf(pod, vm.Name); v == nil || !claimed(v) {
			continue
		}
		if b, ok := m.readCheckpoint(pod.UID, vm.Name); ok {
			if flags := mounts.Restrictions(kind.MountOptions(b.PV)); len(flags) > 0 {
				out[path.Clean("/"+vm.MountPath)] = flags
			}
		}
	}
	return out
}
