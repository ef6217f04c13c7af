package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/announce/bgp"
	"github.com/tripod-cluster/tripod/announce/pool"
)

// Session is how this node stands with a router.
type Session struct {
	Peer   string         `json:"peer"` // the BGPPeer's name
	Router netip.AddrPort `json:"router"`
	bgp.State
}

func (s Session) String() string {
	how := "down"
	if s.Established {
		how = fmt.Sprintf("%d routes, established", s.Routes)
	}
	return fmt.Sprintf("%s (%s): %s since %s", s.Peer, s.Router, how, s.Since.UTC().Format("2006-01-02 15:04:05 MST"))
}

// Sessions are this node's, by name.
func (s *Speaker) Sessions() (out []Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.sessions)) {
		out = append(out, Session{name, s.said[name].Peering.Router, s.sessions[name].State()})
	}
	return out
}

// Healthy says which routers do not hear what they should.
func (s *Speaker) Healthy() error {
	s.mu.Lock()
	errs := []error{s.problem}
	s.mu.Unlock()
	for _, session := range s.Sessions() {
		if session.Problem != "" {
			errs = append(errs, fmt.Errorf("BGPPeer %s: %s", session.Peer, session.Problem))
		}
	}
	return errors.Join(errs...)
}

// report tells of a session's change in the log, and by an event of its BGPPeer.
func (s *Speaker) report(name string, uid types.UID, state bgp.State) {
	level, kind, reason := slog.LevelWarn, corev1.EventTypeWarning, "SessionDown"
	if state.Problem == "" {
		level, kind, reason = slog.LevelInfo, corev1.EventTypeNormal, "SessionEstablished"
	} else if state.Established {
		reason = "NotAnnounced"
	}
	what := cmp.Or(state.Problem, "established")
	s.cfg.Logger.Log(context.Background(), level, "BGP session", "peer", name, "state", what)
	s.sayOfPeer(name, uid, kind, reason, what)
}

// reportRoutes makes the events of Services. Of the many nodes that announce an address, only the first choice does: an
// event for each node and address would fill the store of a large cluster.
func (s *Speaker) reportRoutes(at site, had, has map[netip.Addr]bool) {
	reports, speakers := map[netip.Addr]bool{}, speakerCache{}
	for a := range has {
		c, claimed := at.claims[a]
		p := at.routedBy(c.given)
		if !claimed || p == nil { // it waits for its mark
			reports[a] = s.reports[a]
			continue
		}
		name, _ := choose(c, speakers.of(at, a, p))
		if reports[a] = name == s.cfg.NodeName; reports[a] && (!had[a] || s.reports != nil && !s.reports[a]) {
			s.cfg.say(c.svc, corev1.EventTypeNormal, "Announced", fmt.Sprintf("node %s announces %s by BGP, as the first of the nodes that can", s.cfg.NodeName, a))
		}
	}
	for a, reported := range s.reports {
		if !reported || has[a] {
			continue
		}
		if svc := at.overdue[a]; svc != nil {
			s.cfg.say(svc, corev1.EventTypeWarning, "Withdrawn", fmt.Sprintf("node %s announces %s by BGP no more, as annotation %s is gone: put the Service's addresses into an AddressPool, or make the Service anew", s.cfg.NodeName, a, pool.GivenKey))
		} else if c, ok := at.claims[a]; ok {
			s.cfg.say(c.svc, corev1.EventTypeNormal, "Withdrawn", fmt.Sprintf("node %s announces %s by BGP no more", s.cfg.NodeName, a))
		}
	}
	s.reports = reports
}

// reportFaults makes an event of each fault that is new, and returns them all as one error. A missing password is the
// same on all nodes, so only one of them makes that event.
func (s *Speaker) reportFaults(at site, faults []fault) error {
	var errs []error
	for _, f := range faults {
		if !slices.Contains(s.faults, f) && (f.reason != noPassword || at.isFirstFor(at.routers[f.peer])) {
			s.sayOfPeer(f.peer, f.uid, corev1.EventTypeWarning, f.reason, f.Error())
		}
		errs = append(errs, f)
	}
	s.faults = faults
	return errors.Join(errs...)
}

func (s *Speaker) sayOfPeer(name string, uid types.UID, kind, reason, what string) {
	s.cfg.say(&corev1.ObjectReference{APIVersion: pool.Group + "/v1", Kind: "BGPPeer", Name: name, UID: uid}, kind, reason, "node "+s.cfg.NodeName+": "+what)
}

var (
	sessionUp     = prometheus.NewDesc("tripod_bgp_session_up", "Whether the session with a BGPPeer is established.", []string{"peer"}, nil)
	sessionRoutes = prometheus.NewDesc("tripod_bgp_announced_routes", "Routes that a BGPPeer was given.", []string{"peer"}, nil)
	sessionDrops  = prometheus.NewDesc("tripod_bgp_session_drops_total", "How often an established session with a BGPPeer has ended.", []string{"peer"}, nil)
)

// Describe is that of a prometheus.Collector.
func (s *Speaker) Describe(out chan<- *prometheus.Desc) {
	out <- sessionUp
	out <- sessionRoutes
	out <- sessionDrops
}

// Collect is that of a prometheus.Collector.
func (s *Speaker) Collect(out chan<- prometheus.Metric) {
	for _, session := range s.Sessions() {
		up := 0.0
		if session.Established {
			up = 1
		}
		out <- prometheus.MustNewConstMetric(sessionUp, prometheus.GaugeValue, up, session.Peer)
		out <- prometheus.MustNewConstMetric(sessionRoutes, prometheus.GaugeValue, float64(session.Routes), session.Peer)
		out <- prometheus.MustNewConstMetric(sessionDrops, prometheus.CounterValue, float64(session.Drops), session.Peer)
	}
}
