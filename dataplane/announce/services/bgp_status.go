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

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce/bgp"
)

// Session is the status of this node's BGP session with one router.
type Session struct {
	Peer   string         `json:"peer"` // the BGPPeer's name
	Router netip.AddrPort `json:"router"`
	bgp.State
}

func (s Session) String() string {
	status := "down"
	if s.Established {
		status = fmt.Sprintf("%d routes, established", s.Routes)
	}
	return fmt.Sprintf("%s (%s): %s since %s", s.Peer, s.Router, status, s.Since.UTC().Format("2006-01-02 15:04:05 MST"))
}

// Sessions returns this node's BGP sessions, sorted by BGPPeer name.
func (s *Speaker) Sessions() (out []Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.sessions)) {
		out = append(out, Session{name, s.advertised[name].Peering.Router, s.sessions[name].State()})
	}
	return out
}

// Healthy returns the problems that keep routes from being advertised.
func (s *Speaker) Healthy() error {
	s.mu.Lock()
	errs := []error{s.lastReconcileErr}
	s.mu.Unlock()
	for _, session := range s.Sessions() {
		if session.Problem != "" {
			errs = append(errs, fmt.Errorf("BGPPeer %s: %s", session.Peer, session.Problem))
		}
	}
	return errors.Join(errs...)
}

// reportSessionState logs a change of a session's state and records an event on its BGPPeer.
func (s *Speaker) reportSessionState(name string, uid types.UID, state bgp.State) {
	level, kind, reason := slog.LevelWarn, corev1.EventTypeWarning, "SessionDown"
	if state.Problem == "" {
		level, kind, reason = slog.LevelInfo, corev1.EventTypeNormal, "SessionEstablished"
	} else if state.Established {
		reason = "NotAnnounced"
	}
	message := cmp.Or(state.Problem, "established")
	s.cfg.Logger.Log(context.Background(), level, "BGP session", "peer", name, "state", message)
	s.recordPeerEvent(name, uid, kind, reason, message)
}

// recordRouteEvents records events on Services. Only the owner of an address does so, because an event from every
// advertising node would fill the store of a large cluster.
func (s *Speaker) recordRouteEvents(snap clusterSnapshot, had, has map[netip.Addr]bool) {
	reports, speakers := map[netip.Addr]bool{}, speakerCache{}
	for a := range has {
		c, claimed := snap.addresses[a]
		p := snap.bgpPoolFor(c.allocation)
		if !claimed || p == nil { // The Service is waiting for its allocation annotation.
			reports[a] = s.emitsEventsFor[a]
			continue
		}
		name, _ := chooseOwner(c, speakers.speakersFor(snap, a, p))
		if reports[a] = name == s.cfg.NodeName; reports[a] && (!had[a] || s.emitsEventsFor != nil && !s.emitsEventsFor[a]) {
			s.cfg.recordEvent(c.svc, corev1.EventTypeNormal, "Announced", fmt.Sprintf("node %s announces %s by BGP (other eligible nodes do not record this event)", s.cfg.NodeName, a))
		}
	}
	for a, reported := range s.emitsEventsFor {
		if !reported || has[a] {
			continue
		}
		if svc := snap.annotationGraceExpired[a]; svc != nil {
			s.cfg.recordEvent(svc, corev1.EventTypeWarning, "Withdrawn", fmt.Sprintf("node %s stopped announcing %s by BGP because annotation %s is missing: add the Service's addresses to an AddressPool, or recreate the Service", s.cfg.NodeName, a, pool.GivenKey))
		} else if c, ok := snap.addresses[a]; ok {
			s.cfg.recordEvent(c.svc, corev1.EventTypeNormal, "Withdrawn", fmt.Sprintf("node %s stopped announcing %s by BGP", s.cfg.NodeName, a))
		}
	}
	s.emitsEventsFor = reports
}

// reportPeerErrors records an event for each new error and returns all errors joined. A missing password affects all
// nodes alike, so only one node records that event.
func (s *Speaker) reportPeerErrors(snap clusterSnapshot, peerErrors []peerError) error {
	var errs []error
	for _, f := range peerErrors {
		if !slices.Contains(s.peerErrors, f) && (f.reason != reasonNoPassword || snap.isFirstReadyNodeFor(snap.routers[f.peer])) {
			s.recordPeerEvent(f.peer, f.uid, corev1.EventTypeWarning, f.reason, f.Error())
		}
		errs = append(errs, f)
	}
	s.peerErrors = peerErrors
	return errors.Join(errs...)
}

func (s *Speaker) recordPeerEvent(name string, uid types.UID, kind, reason, message string) {
	s.cfg.recordEvent(&corev1.ObjectReference{APIVersion: pool.Group + "/v1", Kind: "BGPPeer", Name: name, UID: uid}, kind, reason, "node "+s.cfg.NodeName+": "+message)
}

var (
	sessionUp     = prometheus.NewDesc("tripod_bgp_session_up", "Whether the session with a BGPPeer is established.", []string{"peer"}, nil)
	sessionRoutes = prometheus.NewDesc("tripod_bgp_announced_routes", "Number of routes advertised to a BGPPeer.", []string{"peer"}, nil)
	sessionDrops  = prometheus.NewDesc("tripod_bgp_session_drops_total", "Number of times an established session with a BGPPeer went down.", []string{"peer"}, nil)
)

// Describe implements prometheus.Collector.
func (s *Speaker) Describe(out chan<- *prometheus.Desc) {
	out <- sessionUp
	out <- sessionRoutes
	out <- sessionDrops
}

// Collect implements prometheus.Collector.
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
