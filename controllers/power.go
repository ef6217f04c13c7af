package controllers

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// PowerConfig is what the controllers of Machines need from their peer. With the zero value, they do not run.
type PowerConfig struct {
	// ClusterID is the Raft cluster ID, which every restore changes.
	ClusterID uint64
	// NodeTarget reaches a node's kubelet API.
	NodeTarget func(*corev1.Node) hostapi.Target
	// Peers returns all peers.
	Peers func() []power.Peer
	// Voters returns, by name, whether each voting peer can vote now.
	Voters func(context.Context) map[string]bool
	// LockPeer, if it is set, takes the disruption lock before a peer is switched off, or says why that must wait.
	LockPeer func(ctx context.Context, peer, step string) error
	// Ceph, if it is set, is asked before a host is switched off. The autoscaler leaves the hosts of its daemons on.
	Ceph power.Ceph
}

func (c *Config) hasPowerControl() bool { return c.Dynamic != nil && c.Power.Peers != nil }

// powerHosts uses the Node cache, so the controller must wait for that.
func (c *Config) powerHosts(d runtime.Deps) *power.Hosts {
	lister := d.Informers.Core().V1().Nodes().Lister()
	return &power.Hosts{
		NodeTarget: c.Power.NodeTarget,
		Machines:   machine.Client{Dynamic: c.Dynamic, ClusterID: c.Power.ClusterID},
		Kube:       d.Client, Peers: c.Power.Peers, Voters: c.Power.Voters, LockPeer: c.Power.LockPeer, Ceph: c.Power.Ceph,
		Nodes: func() []*corev1.Node {
			nodes, _ := lister.List(labels.Everything()) // Listing a cache cannot fail.
			return nodes
		},
	}
}
