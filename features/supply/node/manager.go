// Package node connects a node to the cluster's registry.
package node

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/features/supply/relay"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const (
	// mirrorResyncInterval is how soon a deleted file of registry mirrors is restored.
	mirrorResyncInterval = 5 * time.Minute
	// mirrorRetryInterval is how soon a failed write of that file is retried.
	mirrorRetryInterval = 15 * time.Second
)

// supplyState records whether the supply has images, and the last error in configuring containerd for it.
type supplyState struct {
	mu                         sync.Mutex
	imageStateKnown, hasImages bool
	mirrorConfigError          string
}

func (s *supplyState) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mirrorConfigError
}

func (s *supplyState) setHasImages(hasImages bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.imageStateKnown, s.hasImages = true, hasImages
}

// resync calls update periodically until ctx ends, and more often while its last call has failed.
func (s *supplyState) resync(ctx context.Context, update func()) {
	var last time.Time
	if ctx.Err() != nil {
		return
	}
	delay.Repeat(ctx, mirrorRetryInterval, func() {
		if s.Problem() != "" || time.Since(last) >= mirrorResyncInterval {
			last = time.Now()
			update()
		}
	})
}

// Manager configures containerd's registry mirrors.
type Manager struct {
	Node *feature.Node

	supply supplyState
}

// Feature returns the Manager's tasks.
func (m *Manager) Feature() feature.Feature {
	applier := feature.Applier[nodefeed.Supply]{
		Name:  "supply settings",
		Field: func(s nodefeed.Settings) *nodefeed.Supply { return s.Supply },
		Apply: func(_ context.Context, s *nodefeed.Supply) error {
			m.supply.setHasImages(s.Images)
			m.UpdateRegistryMirrors()
			return nil // The mirrors retry by themselves.
		},
	}
	return feature.Feature{Tasks: []feature.Task{
		applier.Task(m.Node),
		feature.Forever("registry mirrors", m.syncRegistryMirrors),
	}}
}

// Problem returns the last error in configuring the registry mirrors, or "".
func (m *Manager) Problem() string { return m.supply.Problem() }

// RegistryMirrors returns the mirror configuration of a node with the given state directory.
func RegistryMirrors(stateDir string) relay.Mirrors {
	paths := bootstrap.Paths{Root: stateDir}
	return relay.Mirrors{File: relay.MirrorsFile, CA: paths.CA(), Client: paths.ClientCert()}
}

// UpdateRegistryMirrors configures the serving peers as containerd's registry mirrors if the supply has images. It changes
// nothing until a peer has reported whether there are any.
func (m *Manager) UpdateRegistryMirrors() {
	s := &m.supply
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.imageStateKnown {
		return
	}
	var all []string
	if s.hasImages {
		var own []netip.Prefix
		addresses, _ := net.InterfaceAddrs() // on error, no peer is preferred
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				own = append(own, p)
			}
		}
		all = relay.Nearest(m.Node.Peers.Serving(), own, m.Node.Name)
	}
	previousError := s.mirrorConfigError
	s.mirrorConfigError = ""
	mirrors := RegistryMirrors(m.Node.Config().StateDir)
	if n, err := m.Node.Object(); err == nil {
		mirrors.Runtime = n.Status.NodeInfo.ContainerRuntimeVersion
	}
	if err := mirrors.Set(all); err != nil {
		s.mirrorConfigError = err.Error()
		if previousError == "" { // The status shows the latest error.
			m.Node.Log.Warn("cannot configure the peers as containerd's registry mirrors", "err", err)
		}
	}
}

func (m *Manager) syncRegistryMirrors(ctx context.Context) {
	onNodeUpdate := func(o any) { // the mirror file's format depends on the containerd version
		if n, ok := o.(*v1.Node); ok && n.Name == m.Node.Name {
			m.UpdateRegistryMirrors()
		}
	}
	// AddEventHandler fails only while noded is stopping.
	_, _ = m.Node.Informers.Core().V1().Nodes().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: onNodeUpdate, UpdateFunc: func(_, o any) { onNodeUpdate(o) }})
	m.supply.resync(ctx, m.UpdateRegistryMirrors)
}
