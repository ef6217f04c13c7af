// Package status answers `controld status` and runs a peer's periodic health checks.
package status

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/health/healthmetrics"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostidentity"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/problems"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/reachability"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// Collector combines the state of Raft and of the nodes with the contributions of all features.
type Collector struct {
	*feature.Peer
	features     func() feature.List
	problems     *problems.Reporter
	detailed     checkSchedule
	loggedNames  loggedNames
	nodeStatuses nodeStatusCache
	started      time.Time
	// lastComplete is when the last run of the detailed checks that was recorded began.
	lastComplete atomic.Pointer[time.Time]
}

// New returns a Collector. features is a function, because the list includes the Collector's own feature.
func New(p *feature.Peer, features func() feature.List, leaderTasks func() []peer.DutyStatus) *Collector {
	c := &Collector{Peer: p, features: features, started: time.Now()}
	c.problems = &problems.Reporter{
		Identity: p.Identity, Raft: p.Raft, PeerClient: p.Hosts.Peers, LeaderTasks: leaderTasks,
		Nodes: reachability.NewMonitor(p.API.CachedNodes), Waiting: p.Readiness.Waiting, Starting: p.Readiness.Starting,
		HostChecks: c.hostWarnings,
		WithSince:  func(w []health.Warning) []health.Warning { return p.Health.WithSince(basicChecks, time.Now(), w) },
	}
	return c
}

// Feature serves the status, runs the health checks, and exchanges problems with the other peers.
func (c *Collector) Feature() feature.Feature {
	return feature.Feature{
		Tasks: []feature.Task{
			{Name: "health checks", Run: c.runHealthChecks},
			{Name: "node reachability", Run: c.problems.Nodes.Run, Scope: feature.NotInDrill},
		},
		Routes: append(c.problems.Routes(), hostapi.Handle(peer.StatusRoute, func(ctx context.Context, _ hostapi.None) (peer.Status, error) {
			return c.Status(ctx), nil
		})),
		Metrics: []prometheus.Collector{healthmetrics.Collector{Tracker: &c.Health}},
		Check: func(ctx context.Context, s *peer.Status) []health.Warning {
			c.problems.MarkUnreachableNodes(ctx, s.Peers, s.Nodes)
			return append(c.markSilentNodes(ctx, s.Nodes), c.poolWarnings(ctx, s.Nodes)...)
		},
	}
}

// Status is the cluster as this peer sees it. What cannot be had within a few
// seconds is left out, with the reason.
func (c *Collector) Status(ctx context.Context) peer.Status {
	// A client that hangs up must not make the checks fail, because their results are recorded.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statusTimeout)
	defer cancel()
	started := time.Now()
	var operations []operation.Status
	var operationsErr error
	var reading sync.WaitGroup // The read is concurrent, because it waits if there is no quorum.
	timeout := statusTimeout
	if !c.Readiness.Ready() {
		timeout = unreadyOperationsTimeout
	}
	reading.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		operations, operationsErr = c.Operations.Status(ctx)
	})
	s := c.basicStatus(ctx)
	listed, listError := c.nodes(ctx)
	if listError == "" { // Otherwise the checks use the cached nodes.
		s.Nodes = listed
	}
	s.NodesError = listError
	if client, err := c.API.Client(); err == nil && listError == "" {
		s.Cluster.ServiceCIDR = effectiveServiceRange(ctx, client, s.Cluster.ServiceCIDR)
	}
	c.runBasicChecks(&s, started)
	c.runDetailedChecks(ctx, &s, started)
	if listError != "" {
		s.Nodes = nil
	}
	reading.Wait()
	s.Operations = operations
	if operationsErr != nil && s.Ready && !s.Alone { // Otherwise the error is only a consequence.
		s.Health = append(s.Health, feature.Unchecked("", "the unfinished operations", operationsErr))
	}
	health.Sort(s.Health)
	s.Health = health.Limit(s.Health, maxWarningsPerCode)
	return s
}

// basicStatus returns the fields that peer.Status.BasicWarnings needs. It makes no API request.
func (c *Collector) basicStatus(ctx context.Context) peer.Status {
	s := c.statusWith(ctx, c.features())
	for _, n := range c.API.CachedNodes() {
		s.Nodes = append(s.Nodes, nodeStatus(n))
	}
	return s
}

// statusWith returns the state of Raft, and the fields of the given features.
func (c *Collector) statusWith(ctx context.Context, features feature.List) peer.Status {
	starting := c.Readiness.Starting() // It is read first, because the start can end while the other peers are asked.
	raft := c.Raft.Status(ctx)
	waiting := c.Readiness.Waiting()
	s := peer.Status{
		Starting: waiting != "" && starting,
		Name:     c.Identity.Name, ID: c.Identity.ID, Address: c.Identity.Address, Version: c.Version, Cluster: c.Identity.Cluster,
		Ready: waiting == "", Waiting: waiting, Term: raft.Term, Revision: c.Store.Revision(), Alone: c.Identity.Alone,
	}
	if !s.Ready && hostidentity.LacksAddress(c.Identity) { // the missing leader is only a consequence
		s.Waiting = "this host to get its address " + c.Identity.Address + " back, or for `controld readdress`"
	}
	if why := storeProblem(raft, c.Config.StateDir); why != "" {
		s.Ready, s.Waiting = false, why
	}
	for _, m := range raft.Peers {
		host, _, _ := net.SplitHostPort(m.Member.PeerAddr)
		ps := peer.PeerStatus{
			ID: m.Member.ID.String(), Name: m.Member.Name, Address: host, Voter: m.Member.Voter,
			Leader: m.Member.ID == raft.Leader, Reachable: m.Reachable, Busy: m.Busy,
			Applied: m.Applied, Lag: m.Lag, Version: m.Version, Behind: m.Behind, DiskFree: m.DiskFree, DiskFull: m.DiskFull,
		}
		if m.DiskSlow {
			ps.SlowDiskMillis = m.DiskLatency.Milliseconds()
		}
		if ps.ID == c.Identity.ID { // after a restart, the members have no names until a leader confirms the log
			ps.Name = c.Identity.Name
		}
		if ps.Name == "" && !s.Starting && raft.Leader == 0 {
			ps.Name = c.loggedNames.lookup(ctx, c.Raft.LocalState, m.Member.ID)
		}
		if ps.Leader {
			s.Leader = ps.Name
		}
		s.Peers = append(s.Peers, ps)
	}
	for _, m := range c.Raft.Expected() {
		if i := slices.IndexFunc(s.Peers, func(q peer.PeerStatus) bool { return q.ID == m.ID.String() }); i >= 0 {
			s.Peers[i].Expected = true
			continue
		}
		host, _, _ := net.SplitHostPort(m.PeerAddr)
		s.Peers = append(s.Peers, peer.PeerStatus{ID: m.ID.String(), Name: m.Name, Address: host, Expected: true})
	}
	slices.SortFunc(s.Peers, func(a, b peer.PeerStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Address, b.Address))
	})
	s.ClusterID = snapshot.ClusterName(c.Raft.ClusterID())
	for _, f := range features {
		if f.Status != nil {
			f.Status(&s)
		}
	}
	s.Duties = c.problems.LeaderTasks()
	return s
}

func (c *Collector) nodes(ctx context.Context) ([]peer.NodeStatus, string) {
	client, err := c.API.Client()
	if err != nil {
		return nil, err.Error()
	}
	l, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, err.Error()
	}
	out := make([]peer.NodeStatus, 0, len(l.Items))
	for i := range l.Items {
		out = append(out, nodeStatus(&l.Items[i]))
	}
	return out, ""
}

func nodeStatus(n *corev1.Node) peer.NodeStatus {
	s := peer.NodeStatus{Name: n.Name}
	s.Ready, s.Reason = nodeReady(n)
	if s.Ready != string(corev1.ConditionTrue) {
		s.NotReadySince = kubenode.ReadyCondition(n).LastTransitionTime.UTC()
	}
	if s.Reason == kubenode.ReasonCriticalProblem {
		s.CriticalProblem = fmt.Sprintf("%.1200s", kubenode.ReadyCondition(n).Message)
	}
	s.Short = nodeShort(n)
	s.SwitchedOff = machine.OffOnPurpose(n)
	s.NoServingCertificate = problems.LacksServingCertificate(n, time.Now())
	for _, a := range n.Status.Addresses {
		if a.Type == corev1.NodeInternalIP && s.Address == "" {
			s.Address = a.Address
		}
	}
	return s
}

// nodeShort is what a node runs short of, with its words.
func nodeShort(n *corev1.Node) map[string]string {
	short := map[string]string{}
	for _, c := range n.Status.Conditions {
		switch c.Type {
		case corev1.NodeDiskPressure, corev1.NodeMemoryPressure, corev1.NodePIDPressure:
			if c.Status == corev1.ConditionTrue {
				short[string(c.Type)] = c.Message
			}
		}
	}
	return short
}

func nodeReady(n *corev1.Node) (status, reason string) {
	if c := kubenode.ReadyCondition(n); c.Type != "" {
		return string(c.Status), c.Reason
	}
	return string(corev1.ConditionUnknown), "NeverReported"
}
