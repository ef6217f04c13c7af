// Package failuredetector connects package alive to the cluster's Nodes.
package failuredetector

import (
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/dataplane/alive"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// Detector detects unreachable nodes.
type Detector struct {
	*alive.Watch
	node        *feature.Node
	clusterTime func() time.Time
}

// Feature returns the Detector's tasks.
func (d *Detector) Feature() feature.Feature {
	return feature.Of(feature.Task{Name: "node failure detector", Run: d.Run}, feature.Forever("silent node check", d.checkSilentNodes))
}

// New creates the node failure detector and keeps its host list in sync with the Node objects.
func New(node *feature.Node, self netip.Addr, clusterTime func() time.Time) (*Detector, error) {
	cfg := node.Config()
	w, err := alive.New(alive.Config{Self: self, Port: cfg.Port, StateFile: filepath.Join(cfg.StateDir, "hosts.json"), Logger: node.Log})
	if err != nil {
		return nil, err
	}
	d := &Detector{Watch: w, node: node, clusterTime: clusterTime}
	inf := node.Informers.Core().V1().Nodes().Informer()
	var syncHosts func()
	syncHosts = coalesceCalls(func() {
		if !inf.HasSynced() { // the detector needs the complete list
			syncHosts()
			return
		}
		nodes := map[string]netip.Addr{}
		for _, o := range inf.GetStore().List() {
			// Hosts that are switched off leave the ring, where they could be the only monitors of a running host.
			if n := o.(*v1.Node); n.Name != node.Name && !autoscaling.Suspended(n) {
				nodes[n.Name] = internalIP(n)
			}
		}
		w.Set(nodes)
	})
	_, err = inf.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(any) { syncHosts() },
		DeleteFunc: func(any) { syncHosts() },
		UpdateFunc: func(old, now any) {
			a, b := old.(*v1.Node), now.(*v1.Node)
			if internalIP(a) != internalIP(b) || autoscaling.Suspended(a) != autoscaling.Suspended(b) {
				syncHosts()
			}
			if lastReadyHeartbeat(b).After(lastReadyHeartbeat(a)) {
				d.reportHeartbeat(b)
			}
		},
	})
	return d, err
}

// coalesceCalls returns a trigger that calls f after 100 ms, once for all triggers in that time. At startup the informer
// delivers thousands of nodes one by one. Calls of f never overlap.
func coalesceCalls(f func()) func() {
	var due atomic.Bool
	var mu sync.Mutex
	return func() {
		if due.CompareAndSwap(false, true) {
			time.AfterFunc(100*time.Millisecond, func() {
				mu.Lock()
				defer mu.Unlock()
				due.Store(false)
				f()
			})
		}
	}
}

// internalIP returns a node's first InternalIP, which is in the cluster's primary IP family.
func internalIP(n *v1.Node) netip.Addr {
	for _, a := range n.Status.Addresses {
		if ip, err := netip.ParseAddr(a.Address); err == nil && a.Type == v1.NodeInternalIP {
			return ip.Unmap()
		}
	}
	return netip.Addr{}
}

// lastReadyHeartbeat returns when a node last reported itself Ready, or the zero time if it is not Ready.
func lastReadyHeartbeat(n *v1.Node) time.Time {
	if c := kubenode.ReadyCondition(n); c.Status == v1.ConditionTrue { // Unknown is written by the control plane, not by the node
		return c.LastHeartbeatTime.Time
	}
	return time.Time{}
}
