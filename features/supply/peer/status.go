package peer

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

// warnings returns the problems of the supply, the current upgrade and the applications that need an operator's
// attention.
func (s *Server) warnings(ctx context.Context, peers []peer.PeerStatus) (warnings []health.Warning) {
	if err := s.Supply.LocalStatus().Problem(); err != nil && !s.Identity.Alone {
		warnings = append(warnings, health.New(health.SupplyIncomplete, s.Identity.Name, err.Error()))
	}
	return append(warnings, s.Consumers.Warnings(ctx, peers)...)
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

// Metrics returns the gauges of the supply.
func (s *Server) Metrics() []prometheus.Collector {
	gauge := func(name, help string, f func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(f()) })
	}
	return []prometheus.Collector{
		gauge("controld_supply_used_bytes", "Disk space used by the supply on this peer, in bytes.", func() int64 { used, _ := s.Supply.Shelf.Space(); return used }),
		gauge("controld_supply_room_bytes", "Disk space still available to the supply on this peer, in bytes.", func() int64 { _, room := s.Supply.Shelf.Space(); return room }),
		gauge("controld_supply_items_lacking", "Number of packages and images of the supply that are missing or incomplete on this peer.", func() int64 { return int64(len(s.Supply.LocalStatus().Lacks)) }),
	}
}
