package controlplane

import (
	"errors"
	"fmt"

	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/internal/power/nodepower"
	"github.com/tripod-cluster/tripod/internal/power"
	"github.com/tripod-cluster/tripod/internal/power/machine"
)

// powerManager may be called before the API server exists.
func (p *Peer) powerManager() *nodepower.Manager {
	return &nodepower.Manager{Hosts: p.powerHosts, Operations: p.operations}
}

func (p *Peer) powerMetrics() nodepower.Collector {
	return nodepower.Collector{Nodes: p.api.CachedNodes}
}

func (p *Peer) powerConfig() controllers.PowerConfig {
	membership := nodepower.Membership{Raft: p.node}
	return controllers.PowerConfig{ClusterID: p.node.ClusterID(), NodeTarget: p.nodeTarget, Peers: membership.Peers, Voters: membership.Voters, LockPeer: p.powerManager().LockPeer}
}

func (p *Peer) powerHosts() (*power.Hosts, error) {
	if p.id.Alone {
		return nil, errors.New("this host is running a test restore (--alone), which does not control the power of hosts")
	}
	kube, err := p.api.Client()
	if err != nil {
		return nil, err
	}
	server := p.api.Server()
	if !server.Informers().Core().V1().Nodes().Informer().HasSynced() {
		return nil, errors.New("this peer has not synced its node cache yet: see `controld status`")
	}
	custom, err := dynamic.NewForConfig(server.LoopbackConfig())
	if err != nil {
		return nil, fmt.Errorf("create the client for Machines: %w", err)
	}
	config := p.powerConfig()
	return &power.Hosts{
		Machines: machine.Client{Dynamic: custom, ClusterID: config.ClusterID},
		Kube:     kube, Nodes: p.api.CachedNodes, NodeTarget: p.nodeTarget, Peers: config.Peers, Voters: config.Voters,
	}, nil
}
