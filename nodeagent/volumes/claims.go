package volumes

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// bond is a claim with the PersistentVolume that it is bound to.
type bond struct {
	PV    *v1.PersistentVolume      `json:"volume"`
	Claim *v1.PersistentVolumeClaim `json:"claim"`
}

// notedBond is a bond in a file: what a pod has mounted needs no API for the next start
// of a container. After a start of the host nothing is mounted, and the API is asked
// again: the volume may have been given to others meanwhile.
type notedBond struct {
	Boot string `json:"boot"`
	bond
}

func (m *Manager) bondFile(uid types.UID, volume string) string {
	return filepath.Join(m.PodDir(uid), "claims", volume+".json")
}

// noted returns where the claim of a pod's volume led when the volume was mounted.
func (m *Manager) noted(uid types.UID, volume string) (bond, bool) {
	if n, ok := m.everNoted(uid, volume); ok && n.Boot == boot() {
		return n.bond, true
	}
	return bond{}, false
}

// everNoted is noted, of whichever start of the host.
func (m *Manager) everNoted(uid types.UID, volume string) (n notedBond, ok bool) {
	b, err := os.ReadFile(m.bondFile(uid, volume))
	return n, err == nil && json.Unmarshal(b, &n) == nil && n.PV != nil && n.Claim != nil
}

// GoByNotes has the claims of a pod lead where they did before the host's start, with no word of the API. It is for
// volumes that only this host can have given to others.
func (m *Manager) GoByNotes(pod *v1.Pod) error {
	for _, v := range pod.Spec.Volumes {
		if n, ok := m.everNoted(pod.UID, v.Name); ok {
			if err := m.note(pod.UID, v.Name, n.bond); err != nil {
				return err
			}
		}
	}
	return nil
}

// note keeps where the claim of a pod's volume led.
func (m *Manager) note(uid types.UID, volume string, b bond) error {
	b.PV, b.Claim = b.PV.DeepCopy(), b.Claim.DeepCopy()
	b.PV.ManagedFields, b.Claim.ManagedFields = nil, nil
	data, err := json.Marshal(notedBond{boot(), b})
	if err != nil {
		return err
	}
	path := m.bondFile(uid, volume)
	if old, err := os.ReadFile(path); err == nil && string(old) == string(data) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	// Not flushed: one that a power cut spoils costs a question to the API, and the pod's start would wait for the disk.
	tmp := path + "~"
	if err := os.WriteFile(tmp, data, 0o600); err != nil {
		return err
	}
	return os.Rename(tmp, path)
}

// boot names this run of the kernel.
func boot() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}
