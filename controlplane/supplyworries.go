package controlplane

import (
	"context"
	"fmt"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/applications"
	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// supplyWorries returns the problems of the supply, the current upgrade and the applications that need an operator's
// attention.
func (p *Peer) supplyWorries(ctx context.Context) (worries []string) {
	if err := p.supply.Own().Problem(); err != nil && !p.id.Alone {
		worries = append(worries, err.Error())
	}
	if plan, err := p.upgrades.Plan(); err == nil && plan.Open() && !plan.Runs() {
		first, _, _ := strings.Cut(plan.Stopped[0], "\n")
		worries = append(worries, fmt.Sprintf("an upgrade has stopped (%s): see `controld upgrade status`", first))
	}
	t, err := p.teller()
	if err != nil || !p.serves() {
		return worries
	}
	all, _ := t.Status(ctx) // API errors are reported elsewhere in the status
	for _, a := range all {
		if first, _, _ := strings.Cut(a.Problem, "\n"); a.State == applications.Failing || a.State == applications.Broken {
			worries = append(worries, fmt.Sprintf("application %s is %s (%s): see `controld applications`", a.Name, a.State, first))
		}
		for _, job := range a.FailedJobs {
			worries = append(worries, fmt.Sprintf("Job %s of application %s has failed: see `controld applications`", job, a.Name))
		}
	}
	return worries
}

// supplyStatus returns the supply section of `controld status`.
func (p *Peer) supplyStatus(ctx context.Context) *peer.SupplyStatus {
	s := &peer.SupplyStatus{Worries: p.supplyWorries(ctx)}
	if c, err := p.supply.Catalog(); err == nil {
		s.Packages, s.Images = c.Packages, c.Images
	}
	s.Used, s.Room = p.supply.Shelf.Space()
	return s
}

// supplyMetrics returns the gauges of the supply and of upgrades.
func (p *Peer) supplyMetrics() []prometheus.Collector {
	gauge := func(name, help string, f func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(f()) })
	}
	return []prometheus.Collector{
		gauge("controld_supply_used_bytes", "Disk space used by the supply on this peer, in bytes.", func() int64 { used, _ := p.supply.Shelf.Space(); return used }),
		gauge("controld_supply_room_bytes", "Disk space still available to the supply on this peer, in bytes.", func() int64 { _, room := p.supply.Shelf.Space(); return room }),
		gauge("controld_supply_items_lacking", "Number of packages and images of the supply that are missing or incomplete on this peer.", func() int64 { return int64(len(p.supply.Own().Lacks)) }),
		gauge("controld_upgrade_stopped", "1 while an upgrade waits for an operator.", func() int64 {
			if plan, err := p.upgrades.Plan(); err == nil && plan.Open() && !plan.Runs() {
				return 1
			}
			return 0
		}),
	}
}
