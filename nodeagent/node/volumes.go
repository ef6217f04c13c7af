package node

import (
	"context"
	"encoding/json"
	"fmt"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// controllerManagedAttachAnnotation is the Node annotation that lets the attach/detach controller manage the node's volumes.
const controllerManagedAttachAnnotation = "volumes.kubernetes.io/controller-managed-attach-detach"

// ReportVolumesInUse patches volumesInUse in the Node's status and returns the updated Node.
func (m *Manager) ReportVolumesInUse(ctx context.Context) (*v1.Node, error) {
	m.volumes.Lock() // prevents an older list from overwriting a newer one
	defer m.volumes.Unlock()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	in, err := m.volumesInUse()
	if err != nil {
		return nil, err
	}
	patch, err := json.Marshal(map[string]any{"status": map[string]any{"volumesInUse": in}})
	if err != nil {
		return nil, err
	}
	got, err := m.cfg.Client.CoreV1().Nodes().Patch(ctx, m.cfg.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if err != nil {
		return nil, fmt.Errorf("volumes in use of node %s: %w", m.cfg.Name, err)
	}
	m.Told(got)
	return got, nil
}

func (m *Manager) volumesInUse() ([]v1.UniqueVolumeName, error) {
	if m.cfg.VolumesInUse == nil {
		return nil, nil
	}
	in, err := m.cfg.VolumesInUse()
	if err != nil {
		return nil, fmt.Errorf("volumes in use on this host: %w", err)
	}
	return in, nil
}
