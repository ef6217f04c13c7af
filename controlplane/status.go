package controlplane

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/backup"
	"github.com/tripod-cluster/tripod/controlplane/internal/hostidentity"
	"github.com/tripod-cluster/tripod/controlplane/internal/problems"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/autoscaling"
	"github.com/tripod-cluster/tripod/internal/machine"
)

// Status is the cluster as this peer sees it. What cannot be had within a few
// seconds is left out, with the reason.
func (p *Peer) Status(ctx context.Context) peer.Status {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	raft := p.node.Status(ctx)
	waiting, term := p.readiness.Waiting(), p.leader.CurrentTerm()
	s := peer.Status{
		Name: p.id.Name, ID: p.id.ID, Address: p.id.Address, Version: p.version, Cluster: p.id.Cluster,
		Ready: waiting == "", Waiting: waiting, Term: raft.Term, Revision: p.store.Revision(), CertificatesExpire: p.certs.FirstExpiry(),
	}
	if !s.Ready && hostidentity.LacksAddress(p.id) { // the missing leader is only a consequence
		s.Waiting = "this host to get its address " + p.id.Address + " back"
	}
	if why := storeProblem(raft, p.cfg.StateDir); why != "" {
		s.Ready, s.Waiting = false, why
	}
	for _, m := range raft.Peers {
		host, _, _ := net.SplitHostPort(m.Member.PeerAddr)
		ps := peer.PeerStatus{
			ID: m.Member.ID.String(), Name: m.Member.Name, Address: host, Voter: m.Member.Voter,
			Leader: m.Member.ID == raft.Leader, Reachable: m.Reachable, Applied: m.Applied, Lag: m.Lag, Version: m.Version, Behind: m.Behind, DiskFree: m.DiskFree, DiskFull: m.DiskFull,
		}
		if ps.ID == p.id.ID { // after a restart, the members have no names until a leader confirms the log
			ps.Name = p.id.Name
		}
		if ps.Leader {
			s.Leader = ps.Name
		}
		s.Peers = append(s.Peers, ps)
	}
	for _, m := range p.node.Expected() {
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
	s.ClusterID = backup.ClusterName(p.node.ClusterID())
	s.Space = p.space.Status()
	s.Snapshots = p.snapshots.Status()
	s.Encryption = p.encryptionStatus()
	p.addRestoreStatus(&s)
	s.Authorities = p.certs.Status()
	s.Nodes, s.NodesError = p.nodes(ctx)
	s.Supply = p.artifacts.Status(ctx)
	if s.Problems = p.problems.HostProblems(); s.Ready {
		s.Problems = append(s.Problems, p.problems.OtherPeerProblems(ctx, s.Peers)...)
		s.Supply.Worries = append(s.Supply.Worries, p.artifacts.RevocationWarnings(ctx, s.Peers)...)
		p.problems.MarkUnreachableNodes(ctx, s.Peers, s.Nodes)
		s.Problems = append(s.Problems, p.powerManager().Problems(ctx)...)
		s.Problems = append(s.Problems, autoscaling.Problems(p.api.CachedNodes())...)
		if !p.id.Alone { // a test restore has no nodes to fence
			s.Problems = append(s.Problems, p.fencing.Warnings()...)
		}
		s.Security = p.securityStatus()
		s.Supply.Notes = p.artifacts.VersionNotes(s.Peers, s.Nodes)
	}
	if term != nil {
		s.Duties = term.Status()
	}
	return s
}

func (p *Peer) nodes(ctx context.Context) ([]peer.NodeStatus, string) {
	client, err := p.api.Client()
	if err != nil {
		return nil, err.Error()
	}
	l, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, err.Error()
	}
	out := make([]peer.NodeStatus, 0, len(l.Items))
	for i := range l.Items {
		n := &l.Items[i]
		s := peer.NodeStatus{Name: n.Name}
		s.Ready, s.Reason = nodeReady(n)
		s.Short = nodeShort(n)
		s.SwitchedOff = machine.OffOnPurpose(n)
		s.NoServingCertificate = problems.LacksServingCertificate(n, time.Now())
		for _, a := range n.Status.Addresses {
			if a.Type == corev1.NodeInternalIP && s.Address == "" {
				s.Address = a.Address
			}
		}
		out = append(out, s)
	}
	return out, ""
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
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return string(c.Status), c.Reason
		}
	}
	return string(corev1.ConditionUnknown), "NeverReported"
}
