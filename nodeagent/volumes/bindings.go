package volumes

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// pvcBinding is a PVC and the PersistentVolume that it is bound to.
type pvcBinding struct {
	PV    *v1.PersistentVolume      `json:"volume"`
	Claim *v1.PersistentVolumeClaim `json:"claim"`
}

// bindingCheckpoint is a binding saved on disk, so that a container can restart with its mounted volumes while the API
// server is unreachable. It is valid only for one boot. After a reboot nothing is mounted and the volume may have been
// reassigned, so the binding is read from the API server again.
type bindingCheckpoint struct {
	Boot string `json:"boot"`
	pvcBinding
}

func (m *Manager) checkpointFile(uid types.UID, volume string) string {
	return filepath.Join(m.PodDir(uid), "claims", volume+".json")
}

// savedBinding returns the binding that was saved when a pod's volume was mounted during this boot.
func (m *Manager) savedBinding(uid types.UID, volume string) (pvcBinding, bool) {
	if n, ok := m.readCheckpoint(uid, volume); ok && n.Boot == bootID() {
		return n.pvcBinding, true
	}
	return pvcBinding{}, false
}

// readCheckpoint returns the saved binding of a pod's volume, even if it is from an earlier boot.
func (m *Manager) readCheckpoint(uid types.UID, volume string) (n bindingCheckpoint, ok bool) {
	b, err := os.ReadFile(m.checkpointFile(uid, volume))
	return n, err == nil && json.Unmarshal(b, &n) == nil && n.PV != nil && n.Claim != nil
}

// ReuseSavedBindings makes a pod's bindings from before the reboot valid again without asking the API server. Use it
// only for volumes that nothing but this host could have reassigned.
func (m *Manager) ReuseSavedBindings(pod *v1.Pod) error {
	for _, v := range pod.Spec.Volumes {
		if n, ok := m.readCheckpoint(pod.UID, v.Name); ok {
			if err := m.saveBinding(pod.UID, v.Name, n.pvcBinding); err != nil {
				return err
			}
		}
	}
	return nil
}

// saveBinding saves the binding of a pod's volume on disk.
func (m *Manager) saveBinding(uid types.UID, volume string, b pvcBinding) error {
	b.PV, b.Claim = b.PV.DeepCopy(), b.Claim.DeepCopy()
	b.PV.ManagedFields, b.Claim.ManagedFields = nil, nil
	data, err := json.Marshal(bindingCheckpoint{bootID(), b})
	if err != nil {
		return err
	}
	path := m.checkpointFile(uid, volume)
	if old, err := os.ReadFile(path); err == nil && string(old) == string(data) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	// Skip fsync, which would delay the pod's start. A file that is damaged by a power failure only costs an API
	// request.
	tmp := path + "~"
	if err := os.WriteFile(tmp, data, 0o600); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// bootID returns the kernel's ID of the current boot.
func bootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}
