package noded

import (
	"net/netip"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/alive"
)

// watchHosts looks after the other hosts, as the API names them.
func (d *daemon) watchHosts() (*alive.Watch, error) {
	w, err := alive.New(alive.Config{Self: d.ip, Port: d.cfg.Port, StateFile: filepath.Join(d.cfg.StateDir, "hosts.json"), Logger: d.log})
	if err != nil {
		return nil, err
	}
	inf := d.nodes.Core().V1().Nodes().Informer()
	var learn func()
	learn = soon(func() {
		if !inf.HasSynced() { // it is to know all of them
			learn()
			return
		}
		nodes := map[string]netip.Addr{}
		for _, o := range inf.GetStore().List() {
			if n := o.(*v1.Node); n.Name != d.name {
				nodes[n.Name] = internalIP(n)
			}
		}
		w.Set(nodes)
	})
	_, err = inf.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(any) { learn() },
		DeleteFunc: func(any) { learn() },
		UpdateFunc: func(old, now any) {
			a, b := old.(*v1.Node), now.(*v1.Node)
			if internalIP(a) != internalIP(b) {
				learn()
			}
			if at := heartbeat(b); at.After(heartbeat(a)) {
				w.Reported(b.Name, time.Now().Add(at.Sub(d.clock.Now()))) // by this host's clock
			}
		},
	})
	return w, err
}

// soon returns a function that has f called within a moment, once for all its calls until then: thousands of nodes come
// one by one when noded starts. f is never called twice at a time.
func soon(f func()) func() {
	var due atomic.Bool
	var one sync.Mutex
	return func() {
		if due.CompareAndSwap(false, true) {
			time.AfterFunc(100*time.Millisecond, func() {
				one.Lock()
				defer one.Unlock()
				due.Store(false)
				f()
			})
		}
	}
}

// internalIP is the address at which other hosts reach a node; its first one is of the cluster's first family.
func internalIP(n *v1.Node) netip.Addr {
	for _, a := range n.Status.Addresses {
		if ip, err := netip.ParseAddr(a.Address); err == nil && a.Type == v1.NodeInternalIP {
			return ip.Unmap()
		}
	}
	return netip.Addr{}
}

// heartbeat is when a node's noded last told how it is.
func heartbeat(n *v1.Node) time.Time {
	for _, c := range n.Status.Conditions {
		if c.Type == v1.NodeReady && c.Status == v1.ConditionTrue { // Unknown is the control plane's word
			return c.LastHeartbeatTime.Time
		}
	}
	return time.Time{}
}
