// Package nodeprobe runs the active probes of `controld doctor` on a node, and some of them for `noded status`.
//
// Network probes are sent from an endpoint: a network namespace that the CNI plugin attaches like a pod's. Unlike a pod,
// it needs no API server, image, toleration or admission, and no network policy selects it. Only noded's file
// descriptors refer to the namespace and to the mount of a test volume, so the kernel removes both if noded dies.
// Prober.Run removes the address lease and the volume at the next start.
//
// The enclosing server must admit only peers to the routes.
package nodeprobe

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/network"
)

const (
	maxSessions = 4
)

// PodNetwork is the part of network.Network that the probes use.
type PodNetwork interface {
	Other() string
	AttachProbe(netnsPath string) (*network.ProbeAttachment, error)
	ReleaseProbeAddresses() error
}

// Config holds a Prober's dependencies.
type Config struct {
	Node    string
	Network PodNetwork
	// PodCIDRs are the cluster's pod networks.
	PodCIDRs []netip.Prefix
	// HasIsolatedPods reports whether a network policy selects a pod on this node.
	HasIsolatedPods func() bool
	// Inspect makes the checks that need no session.
	Inspect func(context.Context) doctor.Inspection
	// APIService returns the address of the Service `kubernetes`, or the zero value if the node does not know it.
	APIService func() netip.AddrPort
	// Resolvers are the name servers that pods get, and Domain is the cluster domain.
	Resolvers []string
	Domain    string
	Pools     map[string]disks.Backend
	Images    ImageService
	// Registry returns a transport to one peer, and a function that closes its connections.
	Registry func(peer string) (http.RoundTripper, func(), error)
	Log      *slog.Logger
}

// Prober serves a node's routes for `controld doctor`. It is safe for concurrent use.
type Prober struct {
	cfg Config
	// volumeProbes lets overlapping runs share the one test volume of a pool.
	volumeProbes singleflight.Group
	// firewallProbes lets overlapping status requests share one endpoint.
	firewallProbes singleflight.Group

	mu       sync.Mutex
	running  bool
	sessions map[string]*session
}

// session is a node's state for one run.
type session struct {
	endpoint  *endpoint // nil if the node has none
	dropRules dropCounters
	expiry    *time.Timer
}

// New returns a Prober, which starts sessions only while Run is running.
func New(cfg Config) *Prober { return &Prober{cfg: cfg, sessions: map[string]*session{}} }

// Run removes what a killed process has left, waits until ctx ends, and then ends all sessions.
func (p *Prober) Run(ctx context.Context) {
	if err := p.cfg.Network.ReleaseProbeAddresses(); err != nil {
		p.cfg.Log.Warn("cannot release the pod address of an interrupted doctor probe", "err", err)
	}
	p.removeLeftoverVolumes(ctx)
	p.mu.Lock()
	p.running = true
	p.mu.Unlock()
	<-ctx.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = false
	for id := range p.sessions {
		p.endSessionLocked(id)
	}
}

// Routes returns the handlers for the kubelet API.
func (p *Prober) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(doctor.InspectNodeRoute, func(ctx context.Context, _ hostapi.None) (doctor.Inspection, error) { return p.cfg.Inspect(ctx), nil }),
		hostapi.Handle(doctor.StartRoute, p.start),
		hostapi.Handle(doctor.ProbeRoute, p.probe),
		hostapi.Handle(doctor.FinishRoute, p.finish),
	}
}

func (p *Prober) start(_ context.Context, request doctor.Session) (response doctor.Endpoint, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.endSessionLocked(request.ID)
	switch {
	case !p.running:
		return response, errors.New("noded is starting or stopping")
	case len(p.sessions) >= maxSessions:
		return response, fmt.Errorf("%d other runs of controld doctor are in progress", maxSessions)
	}
	s := &session{dropRules: p.readDropCounters()}
	s.expiry = time.AfterFunc(doctor.SessionLifetime, func() { p.endSession(request.ID) })
	p.sessions[request.ID] = s
	if p.cfg.Network.Other() != "" {
		response.Results = append(response.Results, health.CheckPodNetwork.Skip("another CNI provides the pod network, so DNS and Services are probed from the host"))
	} else if s.endpoint, err = newEndpoint(p.cfg.Network); err != nil {
		response.Results = append(response.Results, health.CheckPodNetwork.Found(health.Newf(health.PodAttachFailed, p.cfg.Node, "cannot attach a probe to the pod network: %v", err)))
	} else {
		response.Addresses, response.MTU = s.endpoint.attachment.Addresses, s.endpoint.attachment.MTU
	}
	return response, nil
}

func (p *Prober) probe(ctx context.Context, request doctor.ProbeRequest) (response doctor.ProbeResponse, err error) {
	if max(len(request.Endpoints), len(request.LoadBalancers), len(request.Images), len(request.Registries)) > doctor.MaxTargets {
		return response, fmt.Errorf("the request has more than %d targets of one kind", doctor.MaxTargets)
	}
	p.mu.Lock()
	s := p.sessions[request.ID]
	p.mu.Unlock()
	if s == nil {
		return response, errors.New("the session has expired, or noded has restarted")
	}
	var dial dialFunc = (&net.Dialer{}).DialContext
	var paths sync.WaitGroup
	if s.endpoint != nil {
		dial = s.endpoint.dial
		paths.Go(func() {
			response.LargestPacket = probePaths(ctx, dial, request.Endpoints, p.cfg.PodCIDRs, s.endpoint.attachment.MTU)
		})
	}
	dialPods := dial // It is for targets whose backends may be pods on this node.
	if p.cfg.HasIsolatedPods() {
		dialPods = withIPv6FromHost(dial)
	}
	response.Results = health.Run(
		func() []health.Result { return p.probeClusterDNS(ctx, dialPods) },
		func() []health.Result { return []health.Result{p.probeService(ctx, dial, request.AllPeersServe)} },
		func() []health.Result { return p.probeLoadBalancers(ctx, dialPods, request.LoadBalancers) },
		func() []health.Result { return p.probeSupply(ctx, request.Registries, request.Images) },
		p.probeVolumes,
	)
	paths.Wait()
	return response, nil
}

func (p *Prober) finish(_ context.Context, request doctor.Session) (response doctor.FinishResponse, _ error) {
	if s := p.endSession(request.ID); s != nil && len(s.dropRules) > 0 {
		response.Rules = suspectedRules(s.dropRules, p.readDropCounters())
	}
	return response, nil
}

// endSession returns the session that it has ended, or nil.
func (p *Prober) endSession(id string) *session {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.endSessionLocked(id)
}

func (p *Prober) endSessionLocked(id string) *session {
	s := p.sessions[id]
	if s == nil {
		return nil
	}
	delete(p.sessions, id)
	s.expiry.Stop()
	if s.endpoint != nil {
		if err := s.endpoint.close(); err != nil {
			p.cfg.Log.Warn("cannot detach a doctor probe from the pod network", "err", err)
		}
	}
	return s
}
