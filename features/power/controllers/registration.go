// Package controllers lists the controllers of Machines, which switch hosts on and off.
package controllers

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/controllers/autoscaler"
	"github.com/tripod-cluster/tripod/features/power/controllers/cloudnode"
	"github.com/tripod-cluster/tripod/features/power/controllers/machinepower"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Config is what the controllers need from their peer.
type Config struct {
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
	// Autoscaler connects the autoscaler to the control plane. Its IsPeer and RunsCeph are derived from the fields above.
	Autoscaler autoscaler.Config
}

// List returns the controllers.
func List(c Config) []controllers.FeatureController {
	return []controllers.FeatureController{
		{Name: "machinepower", Component: "machine-power-controller", New: c.newMachinePower},
		{Name: "cloudnode", Component: "cloud-node-controller", New: c.newCloudNode},
		{Name: "autoscaler", Component: "cluster-autoscaler", New: c.newAutoscaler},
	}
}

func (c Config) newMachinePower(d runtime.Deps, q runtime.Queue, clients *controllers.Config) (runtime.Controller, error) {
	return machinepower.New(d, q, c.hosts(d, clients))
}

func (c Config) newCloudNode(d runtime.Deps, q runtime.Queue, clients *controllers.Config) (runtime.Controller, error) {
	return cloudnode.New(d, q, c.hosts(d, clients))
}

func (c Config) newAutoscaler(d runtime.Deps, q runtime.Queue, clients *controllers.Config) (runtime.Controller, error) {
	config := c.Autoscaler
	config.IsPeer = func(node *corev1.Node) bool { return power.IsPeer(node, c.Peers()) }
	config.RunsCeph = func(node string) bool { return c.Ceph != nil && c.Ceph.RunsDaemons(node) }
	return autoscaler.New(d, q, config, machine.Client{Dynamic: clients.Dynamic, ClusterID: c.ClusterID}, clients.Registerer)
}

// hosts uses the Node cache, so the controller must wait for that.
func (c Config) hosts(d runtime.Deps, clients *controllers.Config) *power.Hosts {
	lister := d.Informers.Core().V1().Nodes().Lister()
	return &power.Hosts{
		NodeTarget: c.NodeTarget,
		Machines:   machine.Client{Dynamic: clients.Dynamic, ClusterID: c.ClusterID},
		Kube:       d.Client, Peers: c.Peers, Voters: c.Voters, LockPeer: c.LockPeer, Ceph: c.Ceph,
		Nodes: func() []*corev1.Node {
			nodes, _ := lister.List(labels.Everything()) // Listing a cache cannot fail.
			return nodes
		},
	}
}
