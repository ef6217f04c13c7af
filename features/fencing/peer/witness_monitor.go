package peer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	probeRoundInterval = 5 * time.Second
	maxProbesPerRound  = 32
	// healthyProbeInterval is the shortest time between two probes of a witness that answers.
	healthyProbeInterval = time.Minute
	minProbeFailures     = 3
)

// witnessMonitor finds the witnesses that this peer could not ask if it had to fence a node. Its results are only reported.
type witnessMonitor struct {
	mu     sync.Mutex
	probes map[fencing.WitnessRef]probeHistory
}

type probeHistory struct {
	last, firstFailure time.Time
	failures           int
	// problem is set if the witness keeps failing although its node reaches the control plane.
	problem error
}

// monitorWitnesses probes the witnesses while fencing is enabled, until ctx ends.
func (m *Manager) monitorWitnesses(ctx context.Context) {
	for delay.Sleep(ctx, probeRoundInterval) {
		m.checkPaused() // This peer may become the leader after the pause.
		m.probeWitnesses(ctx)
	}
}

func (m *Manager) probeWitnesses(ctx context.Context) {
	nodes := map[fencing.WitnessRef]nodeLease{}
	if current, _, err := m.leases.settings(); err == nil && current.Enabled && m.cachesSynced() {
		for _, n := range m.allNodes() {
			if witness, ok := n.witness(); ok && !n.overdue() {
				nodes[witness] = n
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for _, witness := range m.monitor.due(slices.Collect(maps.Keys(nodes))) {
		probes.Go(func() {
			n := nodes[witness]
			_, err := m.cfg.AskWitness(ctx, witness, fencing.StatusRoute, fencing.LeaseRef{Node: witness.Node, Lease: n.Lease.ID})
			m.monitor.record(witness, n.renewalSeen, err)
		})
	}
	probes.Wait()
}

// due forgets all but the given witnesses, and returns those that have waited longest for a probe.
func (w *witnessMonitor) due(witnesses []fencing.WitnessRef) []fencing.WitnessRef {
	w.mu.Lock()
	defer w.mu.Unlock()
	probes := make(map[fencing.WitnessRef]probeHistory, len(witnesses))
	var due []fencing.WitnessRef
	for _, witness := range witnesses {
		history := w.probes[witness]
		probes[witness] = history
		if history.failures > 0 || time.Since(history.last) >= healthyProbeInterval {
			due = append(due, witness)
		}
	}
	w.probes = probes
	slices.SortFunc(due, func(a, b fencing.WitnessRef) int { return probes[a].last.Compare(probes[b].last) })
	return due[:min(len(due), maxProbesPerRound)]
}

// record stores the result of a probe. lastSync is when the witness's node last reached the control plane before it.
func (w *witnessMonitor) record(witness fencing.WitnessRef, lastSync time.Time, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	history := w.probes[witness]
	history.last = time.Now()
	history.failures++
	switch {
	case err == nil:
		history = probeHistory{last: history.last}
	case history.failures == 1:
		history.firstFailure = history.last
	case history.failures >= minProbeFailures && lastSync.After(history.firstFailure):
		history.problem = err
	}
	w.probes[witness] = history
}

func (w *witnessMonitor) warnings() (warnings []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for witness, history := range w.probes {
		if history.problem != nil {
			warnings = append(warnings, fmt.Sprintf("this peer cannot reach the fencing witness on node %s (%s), so it may be unable to fence other nodes: allow TCP from the peers to %s",
				witness.Node, printable(history.problem.Error(), maxProblemLength), witness.Address))
		}
	}
	slices.Sort(warnings)
	return warnings
}
