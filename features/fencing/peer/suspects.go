package peer

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

// suspicionLifetime is how long a peer keeps a report, in case it wins an election.
const suspicionLifetime = 30 * time.Second

// suspectList holds the nodes that the leader should check.
type suspectList struct {
	mu       sync.Mutex
	reported map[string]time.Time
	pruned   time.Time
}

func (l *suspectList) add(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.reported == nil {
		l.reported = map[string]time.Time{}
	}
	if time.Since(l.pruned) > suspicionLifetime {
		maps.DeleteFunc(l.reported, func(_ string, at time.Time) bool { return time.Since(at) > suspicionLifetime })
		l.pruned = time.Now()
	}
	l.reported[node] = time.Now()
}

// take reports whether the node was reported recently, and forgets the report.
func (l *suspectList) take(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, ok := l.reported[node]
	delete(l.reported, node)
	return ok && time.Since(at) <= suspicionLifetime
}

// reportSuspects accepts the reports on those leases that name the sender as a witness.
func (m *Manager) reportSuspects(sender string, report fencing.SuspectReport) {
	for _, ref := range report.Leases {
		if lease := m.leases.get(ref.Node).Lease; lease.ID == ref.Lease && hasWitness(lease, sender) {
			m.contacts.witnessHeard(sender)
			m.contacts.update(ref.Node, func(c *contact) { c.reportedSilent = time.Now() })
			m.suspects.add(ref.Node)
			m.enqueue(ref.Node)
		}
	}
}

// allWitnesses returns the current and the previous witnesses of a lease, each node once.
func allWitnesses(lease fencing.Lease) []fencing.WitnessRef {
	all := slices.Clone(lease.Witnesses)
	for _, previous := range lease.PreviousWitnesses {
		if !slices.ContainsFunc(all, func(w fencing.WitnessRef) bool { return w.Node == previous.Node }) {
			all = append(all, previous)
		}
	}
	return all
}

func hasWitness(lease fencing.Lease, node string) bool {
	return slices.ContainsFunc(allWitnesses(lease), func(w fencing.WitnessRef) bool { return w.Node == node })
}
