package encryption

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/api/operation"
)

// Unfinished is the operations.Source of key rotations. A rotation lasts until all values are rewritten.
func (m *Manager) Unfinished(context.Context) ([]operation.Status, error) {
	if set, err := m.Keyring.loadForWrite(); err != nil || len(set.keys) < 2 {
		return nil, err
	}
	status := m.Status()
	if status.Pending == 0 {
		return nil, nil
	}
	s := operation.Status{Kind: operation.KeyRotation, State: operation.Running, Progress: fmt.Sprintf("%d left to rewrite", status.Pending)}
	if m.nearlyFull() {
		s.State = operation.Stopped
	}
	return []operation.Status{s}, nil
}
