package nodepower

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/power"
)

// New returns a peer's Manager. The API server need not exist yet.
func New(p *feature.Peer, ceph power.Ceph) *Manager {
	return &Manager{Hosts: func() (*power.Hosts, error) { return clusterHosts(p, ceph) }, Operations: p.Operations}
}

func clusterHosts(p *feature.Peer, ceph power.Ceph) (*power.Hosts, error) {
	if p.Identity.Alone {
		return nil, errors.New("this host is running a test restore (--alone), which does not control the power of hosts")
	}
	kube, err := p.API.Client()
	if err != nil {
		return nil, err
	}
	if !p.API.Informers().Core().V1().Nodes().Informer().HasSynced() {
		return nil, errors.New("this peer has not synced its node cache yet: see `controld status`")
	}
	custom, err := p.API.Dynamic()
	if err != nil {
		return nil, fmt.Errorf("create the client for Machines: %w", err)
	}
	members := Membership{Raft: p.Raft}
	return &power.Hosts{
		Machines: machine.Client{Dynamic: custom, ClusterID: p.Raft.ClusterID()},
		Kube:     kube, Nodes: p.API.CachedNodes, NodeTarget: p.NodeTarget, Peers: members.Peers, Voters: members.Voters, Ceph: ceph,
	}, nil
}

// Feature serves `controld node power`, and reports failures of power control.
func (m *Manager) Feature(api feature.API) feature.Feature {
	return feature.Feature{
		Routes:     m.Routes(),
		Operations: feature.Operations{operation.PeerPower: m.Unfinished},
		Metrics:    []prometheus.Collector{Collector{Nodes: api.CachedNodes}},
		Check: func(ctx context.Context, s *peer.Status) []health.Warning {
			if s.Alone { // A test restore controls no host.
				return nil
			}
			problems, err := m.Problems(ctx)
			if err != nil {
				return []health.Warning{feature.Unchecked("", "power control", err)}
			}
			return feature.AddProblems(s, health.FromMessages(health.PowerControlFailing, "", problems...))
		},
	}
}
