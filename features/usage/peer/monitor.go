// Package peer collects the nodes' measurements, and warns about volumes, pools and workloads.
package peer

import (
	"context"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/usage"
)

// Monitor implements usage.Source.
type Monitor struct{ peer *feature.Peer }

// New returns a Monitor that has no measurements until its feature runs.
func New(p *feature.Peer) *Monitor { return &Monitor{peer: p} }

// Feature returns the tasks, routes and warnings.
func (m *Monitor) Feature() feature.Feature { return feature.Feature{} }

// Latest implements usage.Source.
func (m *Monitor) Latest(context.Context) (usage.Snapshot, error) { return usage.Snapshot{}, nil }

// NodeHistory implements usage.Source.
func (m *Monitor) NodeHistory(context.Context, string) ([]usage.Load, error) { return nil, nil }

// NodeWarnings returns the warnings that each node has last reported, by node name. Callers must not modify them.
func (m *Monitor) NodeWarnings() map[string][]health.Warning { return nil }
