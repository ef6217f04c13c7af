package peer

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/upgrade"
)

// Warnings reports an upgrade that waits for an operator.
func (s *Server) Warnings() (warnings []health.Warning) {
	if plan, err := s.Upgrades.Plan(); err != nil {
		warnings = append(warnings, feature.Unchecked("", "the upgrade", err))
	} else if plan.Open() && !plan.Runs() {
		first, _, _ := strings.Cut(plan.Stopped[0], "\n")
		warnings = append(warnings, health.Newf(health.UpgradeStopped, "", "an upgrade has stopped (%s): see `controld upgrade status`", first))
	}
	return warnings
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

func (s *Server) metrics() []prometheus.Collector {
	return []prometheus.Collector{prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "controld_upgrade_stopped", Help: "1 while an upgrade waits for an operator.",
	}, func() float64 {
		if plan, err := s.Upgrades.Plan(); err == nil && plan.Open() && !plan.Runs() {
			return 1
		}
		return 0
	})}
}
