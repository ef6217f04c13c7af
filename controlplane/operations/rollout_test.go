package operations

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

const valueKey, reportsPrefix = "/value", "/value/peers/"

type testReport struct {
	Value      int    `json:"value"`
	Restarting bool   `json:"restarting,omitempty"`
	Problem    string `json:"problem,omitempty"`
}

// rolloutCluster has peers that share a store, and follow the number at valueKey.
type rolloutCluster struct {
	order   Order
	records records.Store
	leader  raftfsm.PeerID
	peers   []*rolloutMember
	// afterObserve runs between a peer's reads and its writes.
	afterObserve func()
}

type rolloutMember struct {
	raftfsm.PeerStatus
	rollout Rollout
	value   int
	// restarting lasts from the decision to restart until the next start.
	restarting bool
	problem    error
	problemMu  sync.Mutex // for a test that changes problem while AwaitRestart runs
	// releasedTurn, if it is set, makes the peer act like release 0.2.0.
	releasedTurn func(c *rolloutCluster, self, other *rolloutMember, want int) (waits bool)
}

// releasedTurns are the rules of 0.2.0: of hardening and the minor upgrade, and of a network change.
var releasedTurns = map[Order][]func(c *rolloutCluster, self, other *rolloutMember, want int) bool{
	LeaderLast: {
		func(c *rolloutCluster, self, other *rolloutMember, want int) bool {
			r := c.report(other)
			return r.Restarting || c.leader == self.Member.ID && other.Reachable && r.Value != want
		},
		func(c *rolloutCluster, self, other *rolloutMember, want int) bool {
			r := c.report(other)
			return r.Value != want && (r.Restarting || c.leader == self.Member.ID)
		},
	},
	ByName: {
		func(c *rolloutCluster, self, other *rolloutMember, want int) bool {
			return other.Member.Name < self.Member.Name && c.report(other).Value != want
		},
	},
}

func newRolloutCluster(order Order, names []string) *rolloutCluster {
	local := store.New(store.Options{})
	c := &rolloutCluster{order: order, leader: 1, records: records.Store{Local: local, Proposer: store.NewLocal(local)}, afterObserve: func() {}}
	for i, name := range names {
		p := &rolloutMember{PeerStatus: raftfsm.PeerStatus{Member: raftfsm.Member{ID: raftfsm.PeerID(i + 1), Name: name, Voter: true}, Reachable: true}}
		p.rollout = Rollout{
			Registry: &Registry{Self: name, Records: c.records, Raft: c, Sources: map[operation.Kind]Source{operation.Hardening: c.unfinished}},
			Kind:     operation.Hardening, Order: order, PeerID: p.Member.ID.String(), Log: slog.New(slog.DiscardHandler),
			Ready:       func() bool { return p.Reachable && !p.restarting },
			WatchPrefix: valueKey, Observe: func() (Observation, error) { return c.observe(p) },
		}
		if order == LeaderLast {
			p.rollout.ReportsPrefix = reportsPrefix
		}
		c.peers = append(c.peers, p)
	}
	return c
}

func (c *rolloutCluster) ClusterID() uint64 { return 1 }

func (c *rolloutCluster) Members() (members []raftfsm.Member) {
	for _, p := range c.peers {
		members = append(members, p.Member)
	}
	return members
}

func (c *rolloutCluster) Status(context.Context) raftfsm.Status {
	s := raftfsm.Status{Leader: c.leader}
	for _, p := range c.peers {
		s.Peers = append(s.Peers, p.PeerStatus)
	}
	return s
}

func (c *rolloutCluster) report(p *rolloutMember) (r testReport) {
	_, _ = c.records.Get(reportsPrefix+p.rollout.PeerID, &r) // The test stores only valid reports.
	return r
}

func (c *rolloutCluster) unfinished(context.Context) ([]operation.Status, error) {
	var want int
	if _, err := c.records.Get(valueKey, &want); err != nil {
		return nil, err
	}
	s := operation.Status{Kind: operation.Hardening, State: operation.Running}
	for _, p := range c.peers {
		if r := c.report(p); r.Restarting || c.order == ByName && r.Value != want {
			s.Steps = append(s.Steps, p.rollout.PeerID)
		}
	}
	return []operation.Status{s}, nil
}

func (c *rolloutCluster) observe(p *rolloutMember) (Observation, error) {
	var want int
	version, err := c.records.Get(valueKey, &want)
	if err != nil {
		return Observation{}, err
	}
	reports, err := records.List[testReport](c.records, reportsPrefix)
	if err != nil {
		return Observation{}, err
	}
	c.afterObserve()
	return Observation{
		Outdated: p.value != want, Step: p.rollout.PeerID, Guards: []records.Version{version},
		Report:   func(restarting bool, problem string) any { return testReport{p.value, restarting, problem} },
		Progress: func(id string) Progress { return ProgressOf(reports[id].Value != want, reports[id].Restarting) },
		CheckNextStart: func() error {
			p.problemMu.Lock()
			defer p.problemMu.Unlock()
			return p.problem
		},
	}, nil
}

// start simulates a new process, up to its first report.
func (c *rolloutCluster) start(ctx context.Context, p *rolloutMember) error {
	p.Reachable, p.restarting = true, false
	if _, err := c.records.Get(valueKey, &p.value); err != nil {
		return err
	}
	return c.records.Write(ctx, map[string]any{reportsPrefix + p.rollout.PeerID: testReport{Value: p.value}})
}

// decidesToRestart takes one step on a peer. A refusal of the lock is an error, and means that the peer waits.
func (c *rolloutCluster) decidesToRestart(ctx context.Context, p *rolloutMember, want int) bool {
	if p.releasedTurn == nil {
		outcome, _ := p.rollout.Reconcile(ctx)
		return outcome == RestartNow
	}
	waits := slices.ContainsFunc(c.peers, func(other *rolloutMember) bool { return other != p && p.releasedTurn(c, p, other, want) })
	if !p.rollout.Ready() || p.value == want || p.problem != nil || waits {
		return false
	}
	values := map[string]any{}
	if c.order == LeaderLast {
		values[reportsPrefix+p.rollout.PeerID] = testReport{Value: p.value, Restarting: true}
	}
	restart := Disruption{Kind: operation.Hardening, Peer: p.Member.Name, How: operation.Restart, Step: p.rollout.PeerID}
	guards, err := p.rollout.Registry.PrepareLock(ctx, restart, values)
	return err == nil && c.records.Write(ctx, values, guards...) == nil
}

// step takes one step on a peer, and checks that it restarts only when it may.
func (c *rolloutCluster) step(t *rapid.T, p *rolloutMember, want int) {
	if !c.decidesToRestart(t.Context(), p, want) {
		return
	}
	if p.value == want || p.problem != nil {
		t.Fatalf("peer %s restarts with the value %d and the problem %v, want an outdated peer that can start", p.Member.Name, p.value, p.problem)
	}
	othersUp := 0
	for _, other := range c.peers {
		if other == p {
			continue
		}
		if other.Reachable {
			othersUp++
		}
		goesFirst := other.Member.Name < p.Member.Name
		if c.order == LeaderLast {
			goesFirst = c.leader == p.Member.ID && other.Reachable
		}
		if other.restarting || other.value != want && goesFirst {
			t.Fatalf("peer %s restarts, want it to wait for peer %s (restarting=%t)", p.Member.Name, other.Member.Name, other.restarting)
		}
	}
	if othersUp <= len(c.peers)/2 && othersUp < len(c.peers)-1 {
		t.Fatalf("peer %s restarts while %d of the other peers are up, want a quorum of %d peers", p.Member.Name, othersUp, len(c.peers))
	}
	p.restarting = true
}

// In any mix with release 0.2.0, the peers restart one at a time, in order and with a quorum, and all of them finish.
func TestProperty_RolloutRestartsPeersInOrder(t *testing.T) {
	property.Check(t, 500, func(t *rapid.T) {
		const want = 1
		must := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		order := rapid.SampledFrom([]Order{LeaderLast, ByName}).Draw(t, "order")
		names := rapid.Permutation([]string{"a", "b", "c", "d", "e"}).Draw(t, "names")
		c := newRolloutCluster(order, names[:rapid.IntRange(1, len(names)).Draw(t, "size")])
		for _, p := range c.peers {
			if rule := rapid.IntRange(-2, len(releasedTurns[order])-1).Draw(t, "rule of 0.2.0"); rule >= 0 {
				p.releasedTurn = releasedTurns[order][rule]
			}
			must(c.start(t.Context(), p))
		}
		must(c.records.Write(t.Context(), map[string]any{valueKey: want}))
		anyPeer := func(t *rapid.T) *rolloutMember { return c.peers[rapid.IntRange(0, len(c.peers)-1).Draw(t, "peer")] }
		t.Repeat(map[string]func(*rapid.T){
			"step": func(t *rapid.T) { c.step(t, anyPeer(t), want) },
			"concurrent steps": func(t *rapid.T) {
				first, second := anyPeer(t), anyPeer(t)
				c.afterObserve = func() {
					c.afterObserve = func() {}
					if second != first {
						c.step(t, second, want)
					}
				}
				c.step(t, first, want)
				c.afterObserve = func() {}
			},
			"stop":  func(t *rapid.T) { anyPeer(t).Reachable = false },
			"elect": func(t *rapid.T) { c.leader = anyPeer(t).Member.ID },
			"start": func(t *rapid.T) {
				if p := anyPeer(t); p.restarting || !p.Reachable {
					must(c.start(t.Context(), p))
				}
			},
			"edit the configuration": func(t *rapid.T) {
				anyPeer(t).problem = rapid.SampledFrom([]error{nil, errors.New("invalid")}).Draw(t, "problem")
			},
		})
		for range len(c.peers) + 1 {
			for _, p := range c.peers {
				p.problem = nil
				if p.restarting || !p.Reachable {
					must(c.start(t.Context(), p))
				}
			}
			for _, p := range c.peers {
				c.step(t, p, want)
			}
		}
		for _, p := range c.peers {
			if got := c.report(p); got != (testReport{Value: want}) {
				t.Fatalf("peer %s: got the report %+v in a healthy cluster, want a finished rollout", p.Member.Name, got)
			}
		}
	})
}

func TestAwaitRestart_ReportsAProblemAndRestartsWhenItIsSolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRolloutCluster(LeaderLast, []string{"a"})
		p, formerPeer := c.peers[0], reportsPrefix+"former"
		p.problem = errors.New("invalid")
		wantError(t, c.records.Write(t.Context(), map[string]any{formerPeer: testReport{Restarting: true}}), "")
		restarts := make(chan bool)
		go func() { restarts <- p.rollout.AwaitRestart(t.Context()) }()
		synctest.Wait()
		wantError(t, c.records.Write(t.Context(), map[string]any{valueKey: 1}), "")
		synctest.Wait()
		former, err := c.records.Get(formerPeer, nil)
		wantError(t, err, "")
		if got := c.report(p); got != (testReport{Problem: "invalid"}) || former.Revision != 0 {
			t.Errorf("got the report %+v and the former peer's %+v, want only a report of the problem", got, former)
		}
		p.problemMu.Lock()
		p.problem = nil
		p.problemMu.Unlock()
		if !<-restarts || c.report(p) != (testReport{Restarting: true}) {
			t.Errorf("got the report %+v, want a restart", c.report(p))
		}
	})
}

func TestReconcile_NoRestartForAValueThatHasChanged(t *testing.T) {
	c := newRolloutCluster(LeaderLast, []string{"a"})
	wantError(t, c.records.Write(t.Context(), map[string]any{valueKey: 1}), "")
	c.afterObserve = func() { wantError(t, c.records.Write(t.Context(), map[string]any{valueKey: 0}), "") }
	if got, err := c.peers[0].rollout.Reconcile(t.Context()); got != Retry || !errors.Is(err, records.ErrChanged) {
		t.Errorf("got the outcome %d and %v, want Retry and records.ErrChanged", got, err)
	}
}
