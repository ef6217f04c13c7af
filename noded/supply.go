package noded

import (
	"cmp"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/supply/relay"
	"github.com/tripod-cluster/tripod/upkeep"
)

// Upkeep locates the files that noded exchanges with its package upgrade agent.
var Upkeep = upkeep.Place{Daemon: "noded"}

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

// resync calls update periodically until ctx ends, and more often while its last call has failed.
func (s *supplyState) resync(ctx context.Context, update func()) {
	var last time.Time
	wait.Until(func() {
		if s.Problem() != "" || time.Since(last) >= mirrorResyncInterval {
			last = time.Now()
			update()
		}
	}, mirrorRetryInterval, ctx.Done())
}

func registryMirrors(stateDir string) relay.Mirrors {
	paths := bootstrap.Paths{Root: stateDir}
	return relay.Mirrors{File: relay.MirrorsFile, CA: paths.CA(), Client: paths.ClientCert()}
}

// ResetSupply removes the peers from containerd's registry mirror configuration.
func ResetSupply() error { return registryMirrors("").Set(nil) }

// updateRegistryMirrors configures the serving peers as containerd's registry mirrors if the supply has images. It changes
// nothing until a peer has reported whether there are any.
func (d *daemon) updateRegistryMirrors() {
	s := &d.supply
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
		all = relay.Nearest(d.apiPeers.Serving(), own, d.nodeName)
	}
	previousError := s.mirrorConfigError
	s.mirrorConfigError = ""
	m := registryMirrors(d.config().StateDir)
	if n, err := d.nodeInformers.Core().V1().Nodes().Lister().Get(d.nodeName); err == nil {
		m.Runtime = n.Status.NodeInfo.ContainerRuntimeVersion
	}
	if err := m.Set(all); err != nil {
		s.mirrorConfigError = err.Error()
		if previousError == "" { // The status shows the latest error.
			d.log.Warn("cannot configure the peers as containerd's registry mirrors", "err", err)
		}
	}
}

// runPackageUpgradeRelay relays package tasks and reports between the cluster and this host's upgrade agent.
func (d *daemon) runPackageUpgradeRelay(ctx context.Context) {
	onNodeUpdate := func(o any) { // the mirror file's format depends on the containerd version
		if n, ok := o.(*v1.Node); ok && n.Name == d.nodeName {
			d.updateRegistryMirrors()
		}
	}
	// AddEventHandler fails only while noded is stopping.
	_, _ = d.nodeInformers.Core().V1().Nodes().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: onNodeUpdate, UpdateFunc: func(_, o any) { onNodeUpdate(o) }})
	var resync sync.WaitGroup
	defer resync.Wait()
	resync.Go(func() { d.supply.resync(ctx, d.updateRegistryMirrors) })
	api := d.kube.CoreV1().RESTClient()
	upkeep.TaskRelay{Place: Upkeep, Log: d.log,
		Next: func(ctx context.Context, after string) (w upkeep.DesiredState, err error) {
			b, err := api.Get().AbsPath(upkeep.Path).Param("after", after).MaxRetries(0).DoRaw(ctx)
			if err = cmp.Or(err, json.Unmarshal(b, &w)); err != nil {
				return w, err
			}
			if w.Time != nil {
				d.timeSettings.Store(w.Time)
			}
			d.supply.mu.Lock()
			d.supply.imageStateKnown, d.supply.hasImages = true, w.Images
			d.supply.mu.Unlock()
			d.updateRegistryMirrors()
			return w, nil
		},
		Tell: func(ctx context.Context, r upkeep.Report) error {
			b, err := json.Marshal(r)
			if err == nil {
				_, err = api.Post().AbsPath(upkeep.Path).SetHeader("Content-Type", "application/json").Body(b).DoRaw(ctx)
			}
			return err
		}}.Run(ctx)
}

// blobRelay returns the handler that serves the supply's image blobs to other nodes.
func (d *daemon) blobRelay() http.Handler {
	return relay.Server{Peer: &http.Client{Transport: d.client}, URL: "https://" + peers.ServerName, Content: func() string {
		for _, dir := range d.agent.ImageDirs() { // a snapshotter directory, directly under containerd's root
			return filepath.Join(filepath.Dir(dir), "io.containerd.content.v1.content")
		}
		return ""
	}}
}
