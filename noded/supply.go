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

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/supply/relay"
	"github.com/tripod-cluster/tripod/upkeep"
)

// Upkeep is where noded meets its agent.
var Upkeep = upkeep.Place{Daemon: "noded"}

// supplied is what this node knows of the supply's images.
type supplied struct {
	mu            sync.Mutex
	known, images bool
	problem       string
}

func (s *supplied) Problem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

func mirrors(stateDir string) relay.Mirrors {
	paths := bootstrap.Paths{Root: stateDir}
	return relay.Mirrors{File: relay.MirrorsFile, CA: paths.CA(), Client: paths.ClientCert()}
}

// ResetSupply has containerd ask the peers no more.
func ResetSupply() error { return mirrors("").Set(nil) }

// pointAtPeers has containerd ask those that serve now, if the supply has images. Until a peer has told, all stays as it is.
func (d *daemon) pointAtPeers() {
	s := &d.supplied
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.known {
		return
	}
	var all []string
	if s.images {
		var own []netip.Prefix
		addresses, _ := net.InterfaceAddrs() // without, no peer is nearer than another
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				own = append(own, p)
			}
		}
		all = relay.Nearest(d.set.Serving(), own, d.name)
	}
	s.problem = ""
	m := mirrors(d.config().StateDir)
	if n, err := d.nodes.Core().V1().Nodes().Lister().Get(d.name); err == nil {
		m.Runtime = n.Status.NodeInfo.ContainerRuntimeVersion
	}
	if err := m.Set(all); err != nil {
		s.problem = err.Error()
		d.log.Warn("containerd is not told of the peers' images", "err", err)
	}
}

// carryUpkeep is this node's Courier.
func (d *daemon) carryUpkeep(ctx context.Context) {
	told := func(o any) { // another containerd may want another form
		if n, ok := o.(*v1.Node); ok && n.Name == d.name {
			d.pointAtPeers()
		}
	}
	// It fails when noded stops.
	_, _ = d.nodes.Core().V1().Nodes().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: told, UpdateFunc: func(_, o any) { told(o) }})
	api := d.kube.CoreV1().RESTClient()
	upkeep.Courier{Place: Upkeep, Log: d.log,
		Next: func(ctx context.Context, after string) (w upkeep.Wish, err error) {
			b, err := api.Get().AbsPath(upkeep.Path).Param("after", after).MaxRetries(0).DoRaw(ctx)
			if err = cmp.Or(err, json.Unmarshal(b, &w)); err != nil {
				return w, err
			}
			d.supplied.mu.Lock()
			d.supplied.known, d.supplied.images = true, w.Images
			d.supplied.mu.Unlock()
			d.pointAtPeers()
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

// relay hands the supply's blobs on to other nodes.
func (d *daemon) relay() http.Handler {
	return relay.Server{Peer: &http.Client{Transport: d.client}, URL: "https://" + peers.ServerName, Content: func() string {
		for _, dir := range d.agent.ImageDirs() { // a snapshotter's, in containerd's root
			return filepath.Join(filepath.Dir(dir), "io.containerd.content.v1.content")
		}
		return ""
	}}
}
