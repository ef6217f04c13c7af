package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce/bgp"
	"github.com/tripod-cluster/tripod/internal/host/statefile"
)

const (
	// servingPollInterval is how often to check whether the Service rules have been written.
	servingPollInterval = 250 * time.Millisecond
	// resyncInterval is how often a Speaker with routers verifies its own nftables rules.
	resyncInterval = 30 * time.Second
)

// SpeakerConfig configures a Speaker.
type SpeakerConfig struct {
	Cluster
	// Client reads BGPPeers and, if one selects this node, AddressPools and the password Secret.
	Client dynamic.Interface
	// Serves reports whether the kernel has the Service rules. A freshly booted host advertises nothing until then.
	Serves func() bool
	// HostStops is called when Run returns and reports whether the host is shutting down.
	HostStops func() bool
	// StateFile stores the sessions and routes, including passwords, across restarts.
	StateFile string
	Dial      bgp.Dial // may be nil
}

// Speaker advertises the LoadBalancer IPs that this node serves to its BGP routers. Create it with NewSpeaker and call
// Run once.
type Speaker struct {
	cfg  SpeakerConfig
	wake trigger

	// Only Run's goroutine uses these fields.
	routers           lazyInformer[router, *router]
	pools             lazyInformer[addressPool, *addressPool]
	secrets           lazyInformer[bgpPasswordSecret, *bgpPasswordSecret]
	rejectRuleTables  dualStackNFTables
	serviceRulesReady bool
	peerErrors        []peerError
	withdrawAt        map[netip.Addr]time.Time // deadlines for routes whose Service lost its allocation annotation
	emitsEventsFor    map[netip.Addr]bool      // addresses for which this node writes the Service's events
	state             *statefile.Writer[routePlan]

	mu               sync.Mutex // guards the fields below, which only Run writes
	advertised       routePlan
	sessions         map[string]*bgp.Session
	lastReconcileErr error
}

// NewSpeaker returns a Speaker. It does not change the host.
func NewSpeaker(cfg SpeakerConfig) *Speaker {
	wake, groupVersion := make(trigger, 1), schema.GroupVersion{Group: pool.Group, Version: "v1"}
	return &Speaker{cfg: cfg, wake: wake, rejectRuleTables: dualStackNFTables{name: rejectTable},
		state: statefile.NewWriter[routePlan](cfg.StateFile, func(err error) {
			cfg.Logger.Warn("cannot save the BGP state; retrying, because routes could be wrong after a restart of noded", "err", err)
		}),
		routers: lazyInformer[router, *router]{client: cfg.Client, wake: wake, resource: groupVersion.WithResource("bgppeers")},
		pools:   lazyInformer[addressPool, *addressPool]{client: cfg.Client, wake: wake, resource: groupVersion.WithResource("addresspools")},
		secrets: lazyInformer[bgpPasswordSecret, *bgpPasswordSecret]{client: cfg.Client, wake: wake, resource: corev1.SchemeGroupVersion.WithResource("secrets"),
			namespace: metav1.NamespaceSystem, name: pool.Passwords},
	}
}

// Run advertises routes until ctx is done. The routers then keep the routes for the next process, unless the host is
// shutting down.
func (s *Speaker) Run(ctx context.Context) error {
	known, stop, err := s.cfg.watch(ctx, s.wake)
	if err != nil {
		return err
	}
	defer stop()
	defer s.rejectRuleTables.close()
	defer s.closeSessions()
	s.adoptPreviousRoutes()
	var requeue <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-known:
			known = nil
		case <-s.wake:
		case <-requeue:
		}
		if known != nil {
			continue
		}
		requeueAfter, problem := s.reconcile(ctx, time.Now())
		if requeue = nil; requeueAfter > 0 {
			requeue = time.After(requeueAfter)
		}
		if problem != nil && s.lastReconcileErr == nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("some BGP routes are not advertised as configured", "err", problem)
		}
		s.mu.Lock()
		s.lastReconcileErr = problem
		s.mu.Unlock()
	}
}

// snapshot reads the objects that this node needs. While known is false, the advertised routes stay unchanged.
func (s *Speaker) snapshot(ctx context.Context) (snap clusterSnapshot, known bool, err error) {
	if snap.routers, known, err = s.routers.read(ctx, true); !known {
		return snap, false, nil // This is not an error: an older control plane has no BGPPeers.
	}
	snap.self, _ = s.cfg.Nodes.Lister().Get(s.cfg.NodeName) // A deleted Node has no routers.
	hasRouter, needsPassword := false, false
	for _, r := range snap.routers {
		if r.selects(snap.self) {
			hasRouter, needsPassword = true, needsPassword || r.Spec.PasswordKey != ""
		}
	}
	pools, poolsKnown, poolsErr := s.pools.read(ctx, hasRouter)
	secrets, secretsKnown, secretsErr := s.secrets.read(ctx, needsPassword)
	if found := secrets[pool.Passwords]; found != nil {
		snap.passwords = found.Data
	}
	if hasRouter {
		snap.nodes, _ = s.cfg.Nodes.Lister().List(labels.Everything()) // Listing a cache cannot fail.
		snap.services, _ = s.cfg.Services.Lister().List(labels.Everything())
		snap.pools, snap.addresses = pools, allocatedAddresses(snap.services, s.cfg.endpointSliceLookup())
	}
	return snap, poolsKnown && secretsKnown, errors.Join(err, poolsErr, secretsErr)
}

// reconcile updates the sessions and routes. If requeueAfter is not 0, it must be called again after that time.
func (s *Speaker) reconcile(ctx context.Context, now time.Time) (requeueAfter time.Duration, problem error) {
	snap, known, readErr := s.snapshot(ctx)
	if !known {
		return 0, readErr
	}
	snap.annotationGraceExpired, requeueAfter = s.checkAnnotationDeadlines(snap, now)
	next, peerErrors := snap.plan(s.advertised)
	if problem = errors.Join(readErr, s.reportPeerErrors(snap, peerErrors)); len(next) == 0 && len(s.advertised) == 0 {
		return 0, problem
	}
	if s.serviceRulesReady = s.serviceRulesReady || s.cfg.Serves(); !s.serviceRulesReady {
		return servingPollInterval, problem
	}
	had, has := s.advertised.addresses(), next.addresses()
	if err := s.rejectRuleTables.apply(ctx, rejectRules(has)); err != nil {
		problem = errors.Join(problem, fmt.Errorf("cannot write the reject rules, so packets to unused ports of BGP addresses loop back to the router: %w", err))
	}
	if !reflect.DeepEqual(next, s.advertised) {
		s.applyPlan(next, false)
		s.state.Save(next)
	}
	s.recordRouteEvents(snap, had, has)
	return requeueAfter, problem
}

// checkAnnotationDeadlines returns the routes whose allocation annotation has been missing for too long, and when to
// check again. The control plane does not restore the annotation for an address outside all pools, which it attributes
// to another load balancer.
func (s *Speaker) checkAnnotationDeadlines(snap clusterSnapshot, now time.Time) (overdue map[netip.Addr]*corev1.Service, requeueAfter time.Duration) {
	overdue, requeueAfter = map[netip.Addr]*corev1.Service{}, resyncInterval
	withdrawAt := map[netip.Addr]time.Time{}
	for a := range s.advertised.addresses() {
		svc := snap.unannotatedService(a)
		if svc == nil {
			continue
		}
		withdrawAt[a] = cmp.Or(s.withdrawAt[a], now.Add(missingAnnotationGrace))
		if left := withdrawAt[a].Sub(now); left > 0 {
			requeueAfter = min(requeueAfter, left)
		} else {
			overdue[a] = svc
		}
	}
	s.withdrawAt = withdrawAt
	return overdue, requeueAfter
}

// applyPlan starts, updates and closes sessions to match a plan.
func (s *Speaker) applyPlan(next routePlan, restarted bool) {
	sessions := map[string]*bgp.Session{}
	for name, session := range s.sessions {
		switch was, now := s.advertised[name].Peering, next[name].Peering; {
		case was == now && s.advertised[name].UID == next[name].UID:
			session.Set(next[name].Routes)
			sessions[name] = session
		case was.Router == now.Router && was.Source == now.Source: // The router keeps the routes for the new session.
			session.Leave()
		default:
			session.Withdraw()
		}
	}
	for name, t := range next {
		if sessions[name] == nil {
			sessions[name] = bgp.Start(bgp.Config{Peering: t.Peering, Restarted: restarted, Dial: s.cfg.Dial,
				Changed: func(state bgp.State) { s.reportSessionState(name, t.UID, state) }}, t.Routes)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.advertised, s.sessions = next, sessions
}

// adoptPreviousRoutes advertises the previous process's routes again if its nftables rules still exist, which they do not after a
// reboot.
func (s *Speaker) adoptPreviousRoutes() {
	was, err := statefile.Read[routePlan](s.cfg.StateFile)
	if err != nil {
		s.cfg.Logger.Warn("cannot read the saved BGP state; no routes are advertised until the control plane is reachable", "err", err)
	} else if len(was) > 0 && s.rejectRuleTables.exist() {
		s.applyPlan(was, true)
	}
}

func (s *Speaker) closeSessions() {
	end := (*bgp.Session).Leave
	if len(s.sessions) > 0 && s.cfg.HostStops() {
		end = (*bgp.Session).Withdraw
	}
	for _, session := range s.sessions {
		end(session)
	}
	s.state.Close()
}
