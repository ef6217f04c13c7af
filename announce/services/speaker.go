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

	"github.com/tripod-cluster/tripod/announce/bgp"
	"github.com/tripod-cluster/tripod/announce/pool"
)

const (
	// lookAgain is how soon a Speaker looks whether the Service rules are there.
	lookAgain = 250 * time.Millisecond
	// recheck is how often it looks whether its own are, while it has routers.
	recheck = 30 * time.Second
)

// SpeakerConfig is what a Speaker needs.
type SpeakerConfig struct {
	Cluster
	// Client reads BGPPeers; where one is this node's, also AddressPools and the passwords.
	Client dynamic.Interface
	// Serves says whether the kernel has the Service rules: a host that has just started draws no traffic before.
	Serves func() bool
	// HostStops says, when Run ends, whether the host goes down too.
	HostStops func() bool
	// StateFile has sessions and routes for the next process, with the passwords.
	StateFile string
	Dial      bgp.Dial // may be nil
}

// Speaker tells this node's routers of the addresses that it takes connections for. It is made by NewSpeaker; Run is
// called once.
type Speaker struct {
	cfg  SpeakerConfig
	wake bell

	// These are Run's own.
	routers source[router, *router]
	pools   source[addressPool, *addressPool]
	secrets source[secret, *secret]
	rules   tables
	serves  bool
	faults  []fault
	ends    map[netip.Addr]time.Time // of routes whose Service has lost its mark
	reports map[netip.Addr]bool      // addresses for which this node writes the Service's events
	state   stateWriter

	mu       sync.Mutex // Run alone writes these
	said     speech
	sessions map[string]*bgp.Session
	problem  error
}

// NewSpeaker makes a Speaker. It touches nothing.
func NewSpeaker(cfg SpeakerConfig) *Speaker {
	wake, ours := make(bell, 1), schema.GroupVersion{Group: pool.Group, Version: "v1"}
	return &Speaker{cfg: cfg, wake: wake, rules: tables{name: deadEndTable},
		state: stateWriter{file: cfg.StateFile, failed: func(err error) {
			cfg.Logger.Warn("routes may be wrong after a restart of noded, until the control plane answers", "err", err)
		}},
		routers: source[router, *router]{client: cfg.Client, wake: wake, resource: ours.WithResource("bgppeers")},
		pools:   source[addressPool, *addressPool]{client: cfg.Client, wake: wake, resource: ours.WithResource("addresspools")},
		secrets: source[secret, *secret]{client: cfg.Client, wake: wake, resource: corev1.SchemeGroupVersion.WithResource("secrets"),
			namespace: metav1.NamespaceSystem, name: pool.Passwords},
	}
}

// Run speaks until ctx ends. Routers keep the routes then, for the next process, unless the host stops.
func (s *Speaker) Run(ctx context.Context) error {
	known, stop, err := s.cfg.follow(ctx, s.wake)
	if err != nil {
		return err
	}
	defer stop()
	defer s.rules.close()
	defer s.end()
	s.adopt()
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-known:
			known = nil
		case <-s.wake:
		case <-again:
		}
		if known != nil {
			continue
		}
		pause, problem := s.decide(ctx, time.Now())
		if again = nil; pause > 0 {
			again = time.After(pause)
		}
		if problem != nil && s.problem == nil && ctx.Err() == nil {
			s.cfg.Logger.Warn("routers are not told all that they should be", "err", problem)
		}
		s.mu.Lock()
		s.problem = problem
		s.mu.Unlock()
	}
}

// look reads the site, as far as this node needs it. While it is not known, routers hear what they heard.
func (s *Speaker) look(ctx context.Context) (at site, known bool, err error) {
	if at.routers, known, err = s.routers.read(ctx, true); !known {
		return at, false, nil // no fault: the control plane may be of a release without BGPPeers
	}
	at.self, _ = s.cfg.Nodes.Lister().Get(s.cfg.NodeName) // one that is gone has no routers
	speaks, signs := false, false
	for _, r := range at.routers {
		if r.selects(at.self) {
			speaks, signs = true, signs || r.Spec.PasswordKey != ""
		}
	}
	pools, poolsKnown, poolsErr := s.pools.read(ctx, speaks)
	secrets, secretsKnown, secretsErr := s.secrets.read(ctx, signs)
	if found := secrets[pool.Passwords]; found != nil {
		at.passwords = found.Data
	}
	if speaks {
		at.nodes, _ = s.cfg.Nodes.Lister().List(labels.Everything()) // a cache has no errors
		at.services, _ = s.cfg.Services.Lister().List(labels.Everything())
		at.pools, at.claims = pools, claims(at.services, s.cfg.slicesOf())
	}
	return at, poolsKnown && secretsKnown, errors.Join(err, poolsErr, secretsErr)
}

// decide has routers hear what they should. It is to be called again after pause, if that is not 0.
func (s *Speaker) decide(ctx context.Context, now time.Time) (pause time.Duration, problem error) {
	at, known, unread := s.look(ctx)
	if !known {
		return 0, unread
	}
	at.overdue, pause = s.awaitMarks(at, now)
	next, faults := at.plan(s.said)
	if problem = errors.Join(unread, s.reportFaults(at, faults)); len(next) == 0 && len(s.said) == 0 {
		return 0, problem
	}
	if s.serves = s.serves || s.cfg.Serves(); !s.serves {
		return lookAgain, problem
	}
	had, has := s.said.addresses(), next.addresses()
	if err := s.rules.apply(ctx, deadEnd(has)); err != nil {
		problem = errors.Join(problem, fmt.Errorf("packets to other ports of routed addresses go back to the router: %w", err))
	}
	if !reflect.DeepEqual(next, s.said) {
		s.speak(next, false)
		s.state.save(next)
	}
	s.reportRoutes(at, had, has)
	return pause, problem
}

// awaitMarks says which routes have been without their mark for too long, and how soon to look again. The control plane
// puts none back for an address that is in no pool: it takes that for another load balancer's.
func (s *Speaker) awaitMarks(at site, now time.Time) (overdue map[netip.Addr]*corev1.Service, pause time.Duration) {
	overdue, pause = map[netip.Addr]*corev1.Service{}, recheck
	ends := map[netip.Addr]time.Time{}
	for a := range s.said.addresses() {
		svc := at.withoutMark(a)
		if svc == nil {
			continue
		}
		ends[a] = cmp.Or(s.ends[a], now.Add(unmarked))
		if left := ends[a].Sub(now); left > 0 {
			pause = min(pause, left)
		} else {
			overdue[a] = svc
		}
	}
	s.ends = ends
	return overdue, pause
}

// speak has the sessions of a speech, and no others.
func (s *Speaker) speak(next speech, restarted bool) {
	sessions := map[string]*bgp.Session{}
	for name, session := range s.sessions {
		switch was, now := s.said[name].Peering, next[name].Peering; {
		case was == now && s.said[name].UID == next[name].UID:
			session.Set(next[name].Routes)
			sessions[name] = session
		case was.Router == now.Router && was.Source == now.Source: // the routes wait for the new session
			session.Leave()
		default:
			session.Withdraw()
		}
	}
	for name, t := range next {
		if sessions[name] == nil {
			sessions[name] = bgp.Start(bgp.Config{Peering: t.Peering, Restarted: restarted, Dial: s.cfg.Dial,
				Changed: func(state bgp.State) { s.report(name, t.UID, state) }}, t.Routes)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.said, s.sessions = next, sessions
}

// adopt says again what an earlier process said, if the kernel still has the rules of that time: not after a reboot.
func (s *Speaker) adopt() {
	was, err := readState[speech](s.cfg.StateFile)
	if err != nil {
		s.cfg.Logger.Warn("routers hear nothing until the control plane answers", "err", err)
	} else if len(was) > 0 && s.rules.exist() {
		s.speak(was, true)
	}
}

func (s *Speaker) end() {
	end := (*bgp.Session).Leave
	if len(s.sessions) > 0 && s.cfg.HostStops() {
		end = (*bgp.Session).Withdraw
	}
	for _, session := range s.sessions {
		end(session)
	}
	s.state.wait()
}
