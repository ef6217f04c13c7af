package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

// witnessAnswers is keyed by the node name of the witness.
type witnessAnswers map[string]fencing.WitnessStatus

func (a witnessAnswers) anyRenewalWithin(period time.Duration) bool {
	for _, status := range a {
		if status.Silence < period {
			return true
		}
	}
	return false
}

// spawner runs a function in the background, with a timeout.
type spawner func(timeout time.Duration, f func(context.Context))

// newSpawner returns a spawner whose functions belong to running, and end with ctx.
func newSpawner(ctx context.Context, running *sync.WaitGroup) spawner {
	return func(timeout time.Duration, f func(context.Context)) {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			f(ctx)
		})
	}
}

// askWitnesses asks all witnesses in parallel. It returns as soon as the answers are enough, so that a dead witness
// delays nothing. The error lists the requests that have failed by then.
func (m *Manager) askWitnesses(background spawner, n nodeLease, route fencing.WitnessRoute, enough func(witnessAnswers) bool) (witnessAnswers, error) {
	type result struct {
		witness string
		status  fencing.WitnessStatus
		err     error
	}
	witnesses := allWitnesses(n.Lease)
	results := make(chan result, len(witnesses))
	for _, w := range witnesses {
		background(witnessTimeout, func(ctx context.Context) {
			status, err := m.cfg.AskWitness(ctx, m.atCurrentAddress(w), route, fencing.LeaseRef{Node: n.node.Name, Lease: n.Lease.ID})
			if err == nil {
				m.contacts.witnessHeard(w.Node)
			}
			results <- result{w.Node, status, err}
		})
	}
	answers := witnessAnswers{}
	var failures []error
	for range witnesses {
		if r := <-results; r.err != nil {
			failures = append(failures, fmt.Errorf("witness %s: %w", r.witness, r.err))
		} else if answers[r.witness] = r.status; enough(answers) {
			break
		}
	}
	return answers, errors.Join(failures...)
}

// atCurrentAddress returns a witness with the address that its Node has now. The lease of a silent node keeps the old
// one after an address change. The witness's certificate proves its identity at any address.
func (m *Manager) atCurrentAddress(w fencing.WitnessRef) fencing.WitnessRef {
	node, err := m.api.Load().nodes.Lister().Get(w.Node)
	if err != nil {
		return w
	}
	stored, err := netip.ParseAddrPort(w.Address)
	if err != nil {
		return w
	}
	w.Address = cmp.Or(witnessAddress(node, cmp.Or(m.leaseOf(node).Lease.Report.WitnessPort, int(stored.Port()))), w.Address)
	return w
}

// hasRevocationQuorum reports whether the available witnesses are enough to prove that a lease has expired.
func hasRevocationQuorum(lease fencing.Lease, available func(witness string) bool) bool {
	expected := witnessAnswers{}
	for _, w := range allWitnesses(lease) {
		if available(w.Node) {
			expected[w.Node] = fencing.WitnessStatus{Silence: fencing.Duration}
		}
	}
	return lease.Silence(fencing.Duration, expected) > 0
}
