package volumes

import (
	"os"
	"path/filepath"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// MountedClaims returns the PVCs that were mounted for a pod on this node. It reads only the pod's directory, so it
// also works for a pod that the API no longer has.
func (m *Manager) MountedClaims(uid types.UID) []*v1.PersistentVolumeClaim {
	entries, _ := os.ReadDir(filepath.Dir(m.checkpointFile(uid, "any"))) // A pod without PVCs has no such directory.
	var out []*v1.PersistentVolumeClaim
	for _, e := range entries {
		if volume, ok := strings.CutSuffix(e.Name(), ".json"); ok {
			if n, ok := m.readCheckpoint(uid, volume); ok {
				out = append(out, n.Claim)
			}
		}
	}
	return out
}
