package peer

import (
	"context"
	"slices"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
)

// Run returns feature.ErrRestart once the cluster's networks have grown and it is this peer's turn to restart. If
// nextStart reports that the restart would fail, the peer keeps running.
func (m *Manager) Run(ctx context.Context, nextStart func() error) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.Rotator.Grown():
	}
	var want networks.Networks
	observe := func() (o operations.Observation, err error) {
		if want, err = m.storedNetworks(); err != nil {
			return o, err
		}
		return m.observeRollout(want, nextStart)
	}
	if !m.rollout(observe).AwaitRestart(ctx) {
		return nil
	}
	m.Log.Info("the cluster's networks have grown; restarting this peer to apply them", "networks", want.String())
	return feature.ErrRestart
}

// rollout has no ReportsPrefix, because the CARotator's reports hold the networks. They do not show a restart, so the
// peers go by name.
func (m *Manager) rollout(observe func() (operations.Observation, error)) operations.Rollout {
	return operations.Rollout{
		Registry: m.Operations, Kind: operation.NetworkChange, Order: operations.ByName, PeerID: m.Identity.ID,
		Subject: "the cluster's networks", Log: m.Log, Ready: func() bool { return true },
		WatchPrefix: seal.Key, Observe: observe,
	}
}

// storedNetworks returns the cluster's CIDRs according to the local store.
func (m *Manager) storedNetworks() (networks.Networks, error) {
	doc, err := m.Rotator.Document()
	if err != nil {
		return networks.Networks{}, err
	}
	if doc == nil {
		return m.Identity.Cluster.Networks()
	}
	return m.Identity.Cluster.WithGrownNetworks(doc.Cluster).Networks()
}

func (m *Manager) observeRollout(want networks.Networks, nextStart func() error) (operations.Observation, error) {
	active, err := m.Identity.Cluster.Networks()
	if err != nil {
		return operations.Observation{}, err
	}
	reports, err := m.Rotator.Reports()
	if err != nil {
		return operations.Observation{}, err
	}
	return operations.Observation{
		Outdated: !active.Equal(want), Step: restartStep(m.Identity.Name, want), CheckNextStart: nextStart,
		Progress: func(id string) operations.Progress {
			serves := slices.ContainsFunc(reports, func(r authorities.Report) bool { return r.ID == id && r.Networks.Equal(want) })
			return operations.ProgressOf(!serves, false)
		},
		Prepare: func(context.Context) error {
			return feature.UpdateIdentity(m.StateDir, func(id *peer.Identity) error {
				id.Cluster = id.Cluster.WithNetworks(want)
				return nil
			})
		},
	}, nil
}

// restartStep is the operations.Disruption.Step with which a peer adopts the networks n.
func restartStep(peerName string, n networks.Networks) string { return peerName + " " + n.String() }
