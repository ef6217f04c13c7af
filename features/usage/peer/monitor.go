// Package peer collects the nodes' measurements, and warns about volumes, pools and workloads.
//
// Once a minute, the leader asks the nodes for their reports, and computes the next state from them and from its caches. The
// followers copy that state, and every peer keeps it in files outside Raft. A new leader continues from the newest copy that
// it can get, so a failover neither ends a warning nor restarts a delay.
package peer

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	roundInterval = time.Minute
	// stepInterval is how often a peer checks its role, and how often a follower asks for a round that is due.
	stepInterval = 5 * time.Second
)

// Monitor implements usage.Source. Its methods are safe for concurrent use.
type Monitor struct {
	// LeaderCaches returns nil unless this peer leads. It must be set before the feature runs.
	LeaderCaches func() informers.SharedInformerFactory
	// CephSpace returns nil if the cluster has no Ceph, and an invalid Space if Ceph does not answer. It must be set too.
	CephSpace func() *usage.Space

	log        *slog.Logger
	files      files
	client     func() (kubernetes.Interface, error)
	node       hostclient.TargetFunc
	leader     func() hostapi.Target // nil if no other peer is known to lead
	otherPeers func() []hostapi.Target

	view atomic.Pointer[view]
	// leading is set once this peer has caught up with the others as the leader.
	leading atomic.Bool
	// roundEnded is nil until this peer has run a round.
	roundEnded atomic.Pointer[time.Time]
	// rounds counts this peer's rounds. Only run uses it.
	rounds uint32
}

// view is what readers get. It is never modified.
type view struct {
	state        *state
	history      history
	snapshot     usage.Snapshot
	warnings     []health.Warning
	nodeWarnings map[string][]health.Warning
}

func newView(s *state, h history) *view {
	v := &view{state: s, history: h, snapshot: s.snapshot(), warnings: s.warnings(), nodeWarnings: map[string][]health.Warning{}}
	for name, n := range s.Nodes {
		v.nodeWarnings[name] = n.Warnings
	}
	return v
}

// New returns a Monitor with the state that this peer had when it stopped.
func New(p *feature.Peer) *Monitor {
	m := &Monitor{
		log: p.Log, files: files(filepath.Join(p.Config.StateDir, "usage")), client: p.API.Client, node: p.Hosts.Target,
		leader: func() hostapi.Target {
			leader, _ := p.OtherLeader(syncTimeout)
			return leader
		},
		otherPeers: func() (others []hostapi.Target) {
			for _, member := range p.Raft.Members() {
				if member.ID != p.Raft.ID() && len(member.APIURLs) > 0 {
					others = append(others, hostapi.Endpoint{Client: p.Hosts.Peers, URL: member.APIURLs[0]})
				}
			}
			return others
		},
	}
	m.loadState()
	return m
}

func (m *Monitor) loadState() {
	s, err := m.files.readState()
	if err != nil {
		m.log.Warn("cannot read the saved fill levels; they will be measured again", "err", err)
	}
	m.view.Store(newView(s, nil))
}

// Feature returns the task, the route and the warnings.
func (m *Monitor) Feature() feature.Feature {
	return feature.Feature{
		Tasks:    []feature.Task{{Name: "usage", Run: m.run, Scope: feature.NotInDrill}},
		Routes:   []hostapi.Handler{hostapi.Handle(syncRoute, m.serveSync)},
		Warnings: func() []health.Warning { return slices.Clone(m.view.Load().warnings) },
	}
}

// Latest implements usage.Source.
func (m *Monitor) Latest(context.Context) (usage.Snapshot, error) { return m.view.Load().snapshot, nil }

// NodeHistory implements usage.Source. It returns one load for every five minutes, and then the newest one.
func (m *Monitor) NodeHistory(_ context.Context, node string) ([]usage.Load, error) {
	v, now := m.view.Load(), time.Now()
	loads := v.history.ofNode(node, now)
	if newest := v.snapshot.Nodes[node]; now.Sub(newest.Time) < 24*time.Hour && (len(loads) == 0 || newest.Time.After(loads[len(loads)-1].Time)) {
		loads = append(loads, newest)
	}
	return loads, nil
}

// NodeWarnings returns the nodes' warnings that the peers should show, by node name. Callers must not modify them.
func (m *Monitor) NodeWarnings() map[string][]health.Warning { return m.view.Load().nodeWarnings }

// CephTimeLeft returns a phrase such as "about 3 hours" if Ceph grows steadily, and whether Ceph is running out of space.
func (m *Monitor) CephTimeLeft() (left string, low bool) {
	level := m.view.Load().state.Ceph
	return level.TimeLeft(), level.Low
}

func (m *Monitor) run(ctx context.Context) error {
	h, err := m.files.readHistory(time.Now())
	if err != nil {
		m.log.Warn("cannot read some of the nodes' load history", "err", err)
	}
	m.view.Store(newView(m.view.Load().state, h))
	var due time.Time
	for ctx.Err() == nil {
		caches := m.LeaderCaches()
		if caches == nil {
			m.leading.Store(false)
		}
		if started := time.Now(); !started.Before(due) {
			due = started.Add(m.step(ctx, caches))
		}
		delay.Sleep(ctx, min(stepInterval, time.Until(due)))
	}
	return nil
}

// step runs a round on the leader, or copies the last one on a follower. It returns how soon the next step is due.
func (m *Monitor) step(ctx context.Context, caches informers.SharedInformerFactory) time.Duration {
	if caches != nil {
		if err := m.runRound(ctx, caches); err != nil {
			m.log.Debug("cannot measure the usage yet", "err", err)
			return stepInterval
		}
		return roundInterval
	}
	leader := m.leader()
	if leader == nil {
		return stepInterval
	}
	nextRound, err := m.syncFrom(ctx, leader)
	if errors.Is(err, hostapi.ErrUnsupported) { // Under this leader, nothing would ever end a saved warning.
		m.publish(&state{Format: format})
		return roundInterval
	}
	if err != nil {
		m.log.Debug("cannot copy the usage from the leader", "err", err)
		return stepInterval
	}
	return min(max(nextRound, stepInterval), roundInterval)
}

func (m *Monitor) runRound(ctx context.Context, caches informers.SharedInformerFactory) error {
	client, err := m.client()
	if err != nil {
		return err
	}
	if !m.leading.Load() {
		for _, other := range m.otherPeers() {
			if _, err := m.syncFrom(ctx, other); err != nil { // The last leader is often down.
				m.log.Debug("cannot copy the usage from a peer", "err", err)
			}
		}
		m.leading.Store(true)
	}
	objects, err := readCaches(caches)
	if err != nil {
		return err
	}
	m.rounds++
	r := round{time: time.Now().UTC().Truncate(time.Second), claims: objects.claims, ceph: m.CephSpace(), workloads: objects.workloads}
	r.reports = askNodes(ctx, m.node, objects.dueNodes(m.rounds))
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, node := range objects.nodes {
		r.nodes = append(r.nodes, node.Name)
	}
	next := m.view.Load().state.next(r)
	if err := next.recordEvents(ctx, client, r.time); err != nil {
		m.log.Warn("cannot show a volume's warning on its PVC; retrying", "err", err)
	}
	m.publish(next, newSample(next, r.time))
	m.roundEnded.Store(new(time.Now()))
	return nil
}

// publish makes a state and samples current, and returns how many of the samples were new. It saves the state only with a new
// sample or when a warning begins or ends, because the files share their disk with the Raft log.
func (m *Monitor) publish(s *state, samples ...sample) int {
	previous := m.view.Load()
	h, added := previous.history.with(time.Now(), samples...)
	if s == previous.state && len(added) == 0 {
		return 0
	}
	next := newView(s, h)
	m.view.Store(next)
	if len(added) > 0 || !next.hasSameProblems(previous) {
		if err := m.files.write(s, added); err != nil {
			m.log.Warn("cannot save the fill levels and the nodes' load history", "err", err)
		}
	}
	return len(added)
}

func (v *view) hasSameProblems(other *view) bool {
	same := func(a, b health.Warning) bool { return a.Code == b.Code && a.Host == b.Host && a.Subject == b.Subject }
	for node, warnings := range v.nodeWarnings {
		if !slices.EqualFunc(warnings, other.nodeWarnings[node], same) {
			return false
		}
	}
	return len(v.nodeWarnings) == len(other.nodeWarnings) && slices.EqualFunc(v.warnings, other.warnings, same)
}
