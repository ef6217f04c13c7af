package peer

import (
	"context"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
)

type (
	growFunc     func(current networks.Networks) (networks.Networks, error)
	validateFunc func(ctx context.Context, current, grown networks.Networks) error
)

// change stores larger networks in the sealed document. A request that changes nothing succeeds during any operation.
func (m *Manager) change(ctx context.Context, grow growFunc, validate validateFunc) error {
	if m.Identity.Alone {
		return peer.ErrDrill
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	current, err := m.currentNetworks(ctx)
	if err != nil {
		return err
	}
	if grown, err := grow(current); err != nil || grown.Equal(current) {
		return err
	}
	return m.Operations.Admit(ctx, operation.NetworkChange, func(ctx context.Context) error {
		return m.Rotator.Change(ctx, func(s authorities.Observation) (*seal.Contents, error) {
			doc := *s.Document
			current, err := s.Cluster.WithGrownNetworks(doc.Cluster).Networks()
			if err != nil {
				return nil, err
			}
			grown, err := grow(current)
			if err != nil {
				return nil, err
			}
			if !grown.Equal(current) {
				if err := validate(ctx, current, grown); err != nil {
					return nil, err
				}
			}
			doc.Cluster = doc.Cluster.WithNetworks(grown)
			return &doc, nil
		})
	})
}

// Unfinished is the operations.Source of network changes.
func (m *Manager) Unfinished(context.Context) ([]operation.Status, error) {
	doc, err := m.Rotator.Document()
	if err != nil || doc == nil {
		return nil, err
	}
	want, err := m.Identity.Cluster.WithGrownNetworks(doc.Cluster).Networks()
	if err != nil {
		return nil, err
	}
	reports, err := m.Rotator.Reports()
	s := operation.Status{Kind: operation.NetworkChange, State: operation.Running}
	var pending []string
	for _, r := range reports {
		if len(r.Networks.Pods) == 0 || r.Networks.Equal(want) {
			continue
		}
		pending, s.Steps = append(pending, "peer "+r.Name), append(s.Steps, restartStep(r.Name, want))
	}
	if len(pending) == 0 {
		return nil, err
	}
	s.Progress = operation.Remaining(pending)
	return []operation.Status{s}, nil
}
