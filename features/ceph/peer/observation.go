package peer

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/features/ceph"
)

// slowStatusTimeout is for a host that is overloaded, while the monitors can be reached.
const slowStatusTimeout = 20 * time.Second

// monitorStates has the sorted names of the monitors by what a connection to each shows.
type monitorStates map[ceph.Reachability][]string

func (c connection) probeMonitors(ctx context.Context) monitorStates {
	names := slices.Sorted(maps.Keys(c.Monitors))
	addresses := make([]netip.AddrPort, len(names))
	for i, name := range names {
		addresses[i] = c.Monitors[name]
	}
	states := monitorStates{}
	for i, state := range ceph.Probe(ctx, addresses) {
		states[state] = append(states[state], names[i])
	}
	return states
}

func (s monitorStates) count() int {
	return len(s[ceph.Answering]) + len(s[ceph.Silent]) + len(s[ceph.Unreachable])
}

// majorityAnswers and majorityIsImpossible are both false if the monitors may only be slow.
func (s monitorStates) majorityAnswers() bool { return 2*len(s[ceph.Answering]) > s.count() }

func (s monitorStates) majorityIsImpossible() bool { return 2*len(s[ceph.Unreachable]) >= s.count() }

// observation is the answer to `ceph status`, with the monitors' states that confirm it. A monitor gives its last status
// for some seconds after it has lost the others, and a command can time out although all of them run.
type observation struct {
	status   ceph.Status
	err      error
	monitors monitorStates
}

func (o observation) isVerified() bool { return o.err == nil && o.monitors.majorityAnswers() }

func (c connection) observe(ctx context.Context) observation {
	o := observation{monitors: c.probeMonitors(ctx)}
	timeout := slowStatusTimeout
	if o.monitors.majorityIsImpossible() {
		timeout = statusTimeout
	}
	attempt, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o.status, o.err = c.client().Status(attempt)
	if o.err != nil && !o.monitors.majorityIsImpossible() { // The monitors may have stopped meanwhile.
		o.monitors = c.probeMonitors(ctx)
	}
	return o
}
