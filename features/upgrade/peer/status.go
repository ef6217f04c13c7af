package peer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/upgrade"
)

// warnings returns the problems of the supply, the current upgrade and the applications that need an operator's
// attention.
func (s *Server) warnings(ctx context.Context, peers []peer.PeerStatus) (warnings []health.Warning) {
	if err := s.Supply.LocalStatus().Problem(); err != nil && !s.Identity.Alone {
		warnings = append(warnings, health.New(health.SupplyIncomplete, s.Identity.Name, err.Error()))
	}
	if plan, err := s.Upgrades.Plan(); err != nil {
		warnings = append(warnings, feature.Unchecked("", "the upgrade", err))
	} else if plan.Open() && !plan.Runs() {
		first, _, _ := strings.Cut(plan.Stopped[0], "\n")
		warnings = append(warnings, health.Newf(health.UpgradeStopped, "", "an upgrade has stopped (%s): see `controld upgrade status`", first))
	}
	if !s.Readiness.Ready() {
		return warnings
	}
	unreachable := func(name string) bool { // The status reports such a peer already.
		return slices.ContainsFunc(peers, func(p peer.PeerStatus) bool { return p.Name == name && !p.Reachable })
	}
	all, unanswered, err := s.apps.StatusOnAllPeers(ctx, unreachable)
	if err != nil {
		return append(warnings, feature.Unchecked("", "the applications", err))
	}
	for _, name := range slices.Sorted(maps.Keys(unanswered)) {
		warnings = append(warnings, feature.Unchecked(name, "the applications directory of peer "+name, unanswered[name]))
	}
	return append(warnings, applicationWarnings(s.Identity.Name, all)...)
}

// applicationWarnings returns the warnings for the applications as a peer sees them.
func applicationWarnings(peerName string, all []applications.Status) (warnings []health.Warning) {
	for _, a := range all {
		if first, _, _ := strings.Cut(a.Problem, "\n"); a.State == applications.Failing || a.State == applications.Broken {
			host := ""
			if a.State == applications.Broken {
				host = cmp.Or(a.BrokenOn, peerName)
			}
			// The package diagnostics/remote relies on this format to hide the error from API users.
			warnings = append(warnings, health.Newf(health.ApplicationFailing, host, "application %s is %s (%s): see `controld applications`", a.Name, a.State, first).WithSubject(a.Name))
		}
		for _, object := range a.DegradedObjects {
			warnings = append(warnings, health.Newf(health.ApplicationFailing, "",
				"%s of application %s is missing or cannot create pods: see `controld applications`", object, a.Name).WithSubject(object))
		}
		for _, job := range a.FailedJobs {
			warnings = append(warnings, health.Newf(health.ApplicationFailing, "", "Job %s of application %s has failed: see `controld applications`", job, a.Name).WithSubject(job))
		}
	}
	return warnings
}

// Status returns the supply section of `controld status`, and the warnings whose messages it contains.
func (s *Server) Status(ctx context.Context, peers []peer.PeerStatus) (*peer.SupplyStatus, []health.Warning) {
	warnings := s.warnings(ctx, peers)
	out := &peer.SupplyStatus{}
	if c, err := s.Supply.Catalog(); err != nil {
		warnings = append(warnings, feature.Unchecked("", "the supply", err))
	} else {
		out.Packages, out.Images = c.Packages, c.Images
	}
	out.Worries = health.Messages(warnings)
	out.Used, out.Room = s.Supply.Shelf.Space()
	return out, warnings
}

// RevocationWarnings names the reachable peers that still accept a signing key that another peer has revoked.
func (s *Server) RevocationWarnings(ctx context.Context, peers []peer.PeerStatus) []string {
	var reachable []string
	for _, p := range peers {
		if p.Reachable {
			reachable = append(reachable, p.Name)
		}
	}
	return s.Supply.RevocationWarnings(ctx, reachable)
}

// VersionNotes compares the versions that the peers and nodes have installed with each other and with the supply.
func (s *Server) VersionNotes(peers []peer.PeerStatus, nodes []peer.NodeStatus) []string {
	var hosts []upgrade.Host
	for _, p := range peers {
		hosts = append(hosts, upgrade.Host{Role: upgrade.Peer, Name: p.Name})
	}
	for _, n := range nodes {
		hosts = append(hosts, upgrade.Host{Role: upgrade.Node, Name: n.Name})
	}
	notes, _ := s.Upgrades.VersionNotes(hosts) // Store errors are reported elsewhere in the status.
	return notes
}

// Metrics returns the gauges of the supply and of upgrades.
func (s *Server) Metrics() []prometheus.Collector {
	gauge := func(name, help string, f func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(f()) })
	}
	return []prometheus.Collector{
		gauge("controld_supply_used_bytes", "Disk space used by the supply on this peer, in bytes.", func() int64 { used, _ := s.Supply.Shelf.Space(); return used }),
		gauge("controld_supply_room_bytes", "Disk space still available to the supply on this peer, in bytes.", func() int64 { _, room := s.Supply.Shelf.Space(); return room }),
		gauge("controld_supply_items_lacking", "Number of packages and images of the supply that are missing or incomplete on this peer.", func() int64 { return int64(len(s.Supply.LocalStatus().Lacks)) }),
		gauge("controld_upgrade_stopped", "1 while an upgrade waits for an operator.", func() int64 {
			if plan, err := s.Upgrades.Plan(); err == nil && plan.Open() && !plan.Runs() {
				return 1
			}
			return 0
		}),
	}
}
