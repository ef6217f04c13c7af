package fencingagent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/witness"
)

var (
	database = agentapi.Pod{UID: "db", Cgroup: "/kubepods/poddb", Addresses: []netip.Addr{netip.MustParseAddr("10.244.1.2")}}
	daemon   = agentapi.Pod{UID: "ds", Cgroup: "/kubepods/podds", Addresses: []netip.Addr{netip.MustParseAddr("10.244.1.3")}, WantsExemption: true}
)

// cluster runs real agents and witnesses in simulated time, with a fake control plane and fake kernels.
type cluster struct {
	t     *testing.T
	boot  time.Time
	nodes []*node

	mu sync.Mutex // guards the fields below, and those of the nodes' fakes

	controlPlaneDown, witnessesDown, disabled bool
	latency, leaseTime                        time.Duration
}

// node implements Network, Filter, Timers and Watchdog.
type node struct {
	*cluster
	name, dir string
	witness   *witness.Witness
	agent     *Agent
	stop      func()

	record            fencing.Lease
	syncs             int
	isolated, dead    bool
	filterErr         error
	rules             packetfilter.Rules
	timerEnd, resetAt time.Duration
	frozen            map[string]bool
}

// withCluster runs a test with three armed nodes, and passes the first.
func withCluster(t *testing.T, test func(*testing.T, *node)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, boot: time.Now().Add(-time.Hour), latency: 10 * time.Millisecond}
		for i := range 3 {
			n := &node{cluster: c, name: fmt.Sprint("node", i), dir: t.TempDir()}
			var err error
			n.witness, err = witness.Open(filepath.Join(n.dir, "witness.json"), c.now)
			must(t, err)
			c.nodes = append(c.nodes, n)
		}
		for _, n := range c.nodes {
			n.start()
			defer func() { n.stop() }()
			n.setPods(database, daemon)
		}
		for _, n := range c.nodes {
			n.waitFor("the lease is armed", func() bool { return n.record.Revocable() })
		}
		c.nodes[0].staysUp(time.Second)
		test(t, c.nodes[0])
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) now() time.Duration { return time.Since(c.boot) }

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// step advances the time, and evaluates the condition with the lock held.
func (c *cluster) step(condition func() bool) (result bool) {
	time.Sleep(50 * time.Millisecond)
	synctest.Wait()
	c.locked(func() { result = condition() })
	return result
}

func (n *node) waitFor(what string, condition func() bool) {
	n.t.Helper()
	for end := n.now() + time.Minute; !n.step(condition); {
		if n.now() > end {
			n.t.Fatalf("timed out waiting until %s: %+v", what, n.agent.Status())
		}
	}
}

func (n *node) holdsFor(d time.Duration, what string, condition func() bool) {
	n.t.Helper()
	for start := n.now(); n.now() < start+d; {
		if !n.step(condition) {
			n.t.Fatalf("after %s, it is not true that %s: %+v", n.now()-start, what, n.agent.Status())
		}
	}
}

func (n *node) staysUp(d time.Duration) {
	n.t.Helper()
	n.holdsFor(d, "the pod and the host run", func() bool { return n.runs(database) && !n.wasReset() })
}

func (n *node) connected(pod agentapi.Pod) bool {
	return n.rules.Mode == packetfilter.Open || n.rules.Mode == packetfilter.Leased && n.now() < n.timerEnd || !slices.Contains(n.rules.FencedPods, pod.Addresses[0])
}

func (n *node) runs(pod agentapi.Pod) bool    { return n.connected(pod) && !n.frozen[pod.Cgroup] }
func (n *node) stopped(pod agentapi.Pod) bool { return !n.connected(pod) && n.frozen[pod.Cgroup] }
func (n *node) wasReset() bool                { return n.resetAt != 0 && n.now() >= n.resetAt }

func (n *node) start() {
	n.locked(func() { n.dead = false })
	n.agent = New(Config{RuntimeDir: n.dir, Now: n.now, Network: n, Filter: n, Timers: n, Freezer: fakeFreezer{n}, Watchdog: n, Log: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { n.agent.Run(ctx) })
	n.stop = func() { cancel(); running.Wait() }
}

// crash ends the agent without any further effect on the kernel.
func (n *node) crash() {
	n.locked(func() { n.dead = true })
	n.stop()
}

// stopService does what `systemctl stop` does.
func (n *node) stopService() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	n.agent.Release(ctx)
	n.stop()
}

func (n *node) setPods(pods ...agentapi.Pod) {
	n.t.Helper()
	must(n.t, n.agent.setWorkloads(context.Background(), agentapi.Workloads{Enabled: true, Pods: pods}))
}

// travel waits for the network. A request to a server that is down gets no answer.
func (n *node) travel(ctx context.Context, down *bool) error {
	var arrival <-chan time.Time
	n.locked(func() {
		if !n.isolated && !*down {
			arrival = time.After(n.latency)
		}
	})
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-arrival:
		return nil
	}
}

func (n *node) Sync(ctx context.Context, req fencing.SyncRequest) (fencing.SyncResponse, error) {
	n.locked(func() {
		covered := func(pod agentapi.Pod) bool {
			return slices.Contains(req.Exempt, pod.UID) || slices.Contains(n.rules.FencedPods, pod.Addresses[0])
		}
		if req.IsArmed() && !n.dead && (n.rules.LeaseTime > max(fencing.Duration, req.ArmedFor) || n.rules.Mode == packetfilter.Open || !covered(database) || !covered(daemon)) {
			n.t.Errorf("the request %+v promises more than the filter %+v enforces", req, n.rules)
		}
	})
	if err := n.travel(ctx, &n.controlPlaneDown); err != nil {
		return fencing.SyncResponse{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var witnesses []fencing.WitnessRef
	for _, other := range n.nodes {
		if other != n {
			witnesses = append(witnesses, fencing.WitnessRef{Node: other.name, ID: other.witness.ID()})
		}
	}
	next, _, err := fencing.Sync(n.record, req, witnesses, rand.Text())
	if err != nil {
		n.t.Errorf("the control plane rejected %+v: %v", req, err)
	}
	n.record = next
	n.syncs++
	return fencing.SyncResponse{Lease: next, Enabled: !n.disabled, LeaseTime: n.leaseTime}, err
}

func (n *node) Renew(ctx context.Context, ref fencing.WitnessRef, lease string) (bool, error) {
	if err := n.travel(ctx, &n.witnessesDown); err != nil {
		return false, err
	}
	for _, other := range n.nodes {
		if other.name == ref.Node {
			return other.witness.Renew(n.name, fencing.RenewRequest{Lease: lease, WitnessID: ref.ID}).Renewed, nil
		}
	}
	return false, errors.New("no such node")
}

func (n *node) Peers() []string { return nil }

// revoke does the leader's part, and returns the lease.
func (n *node) revoke() (lease string) {
	n.locked(func() { n.record.State, lease = fencing.Revoked, n.record.ID })
	for _, other := range n.nodes {
		must(n.t, other.witness.Revoke(fencing.LeaseRef{Node: n.name, Lease: lease}))
	}
	return lease
}

// kernel applies a change unless the process is dead or the host was reset.
func (n *node) kernel(change func()) {
	n.locked(func() {
		if !n.dead && !n.wasReset() {
			change()
		}
	})
}

func (n *node) Apply(rules packetfilter.Rules) (repaired bool, err error) {
	n.kernel(func() {
		if err = n.filterErr; err == nil {
			n.rules = rules
		}
	})
	return false, err
}

func (n *node) Remove() error {
	n.kernel(func() { n.rules, n.timerEnd = packetfilter.Rules{}, 0 })
	return nil
}

func (n *node) Start(now time.Duration) (*packetfilter.Timer, error) {
	return &packetfilter.Timer{Start: now}, nil
}

func (n *node) Confirm(timer *packetfilter.Timer) error {
	n.kernel(func() { n.timerEnd = max(n.timerEnd, timer.Start+max(fencing.Duration, n.rules.LeaseTime)) })
	return nil
}

func (n *node) StopSharing() {}

func (n *node) Feed(timeout time.Duration) watchdog.State {
	n.kernel(func() { n.resetAt = n.now() + timeout })
	return watchdog.State{Name: "fake"}
}

func (n *node) Stop() error {
	n.kernel(func() { n.resetAt = 0 })
	return nil
}

type fakeFreezer struct{ n *node }

func (f fakeFreezer) Apply(frozen map[string]bool) error {
	f.n.kernel(func() { f.n.frozen = frozen })
	return nil
}
