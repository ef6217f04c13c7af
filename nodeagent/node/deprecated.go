package node

import (
	"context"

	v1 "k8s.io/api/core/v1"
)

// Closed is the former name of SetNotReady.
//
// Deprecated: Use [Manager.SetNotReady].
func (m *Manager) Closed(reason error) { m.SetNotReady(reason) }

// Found is the former name of OnNodeAdded.
//
// Deprecated: Use [Manager.OnNodeAdded].
func (m *Manager) Found(n *v1.Node) { m.OnNodeAdded(n) }

// Pressed is the former name of ActivePressures.
//
// Deprecated: Use [Manager.ActivePressures].
func (m *Manager) Pressed() (out []v1.NodeConditionType) { return m.ActivePressures() }

// TellVolumes is the former name of ReportVolumesInUse.
//
// Deprecated: Use [Manager.ReportVolumesInUse].
func (m *Manager) TellVolumes(ctx context.Context) (*v1.Node, error) {
	return m.ReportVolumesInUse(ctx)
}
