package hardening

import (
	"encoding/json"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/internal/records"
)

// peerReport is what a peer stores about itself.
type peerReport struct {
	Format int `json:"format"`
	// Version exposes a report from before the last upgrade or rollback of the peer.
	Version  string            `json:"version"`
	Settings security.Settings `json:"settings"`
	// Restarting is set from when the peer takes the disruption lock until it serves again.
	Restarting bool `json:"restarting,omitempty"`
	// Problem says why the peer cannot restart.
	Problem string `json:"problem,omitempty"`
	podsecurity.PeerSupport
}

// AppliedByAllPeers reports whether the cluster is hardened and every peer runs with its current settings.
func (m *Manager) AppliedByAllPeers() bool {
	if !m.settled.Load() {
		return false
	}
	want, _, err := m.stored()
	if err != nil || !want.Hardened() {
		return false
	}
	pending, _, err := m.pendingPeers(want)
	return err == nil && len(pending) == 0
}

func (m *Manager) pendingPeers(want security.Settings) (pending, blocked []string, err error) {
	reports, err := records.List[peerReport](m.deps.Records, security.PeerReportsPrefix)
	if err != nil {
		return nil, nil, err
	}
	for _, member := range m.deps.Raft.Members() {
		r := reports[member.ID.String()]
		if member.ID.String() == m.identity.ID {
			r.Settings = m.Active() // a new peer has no report until it is ready
			if !m.settled.Load() {
				r.Settings = want // The replica may still be empty, and Settle will adopt the stored settings.
			}
		}
		if r.Restarting {
			r.Problem = "restarting"
		} else if r.Settings != want && r.Problem != "" {
			blocked = append(blocked, withReason("peer "+member.Name, r.Problem))
		}
		if r.Settings != want || r.Restarting {
			pending = append(pending, withReason("peer "+member.Name, r.Problem))
		}
	}
	slices.Sort(pending)
	return pending, blocked, nil
}

// Status returns the settings and the progress of their rollout, from this peer's replica and caches.
func (m *Manager) Status() (s peer.SecurityStatus, err error) {
	if s.Settings, _, err = m.stored(); err != nil {
		return s, err
	}
	if s.Pending, s.Blocked, err = m.pendingPeers(s.Settings); err != nil {
		return s, err
	}
	_, nodes, _, err := m.deps.Kube()
	var pendingNodes []string
	for _, n := range nodes {
		switch r, _ := nodeReport(n); {
		case r.Settings == s.Settings:
		case kubenode.IsReady(n):
			pendingNodes = append(pendingNodes, withReason("node "+n.Name, r.Problem))
			if r.Problem != "" {
				s.Blocked = append(s.Blocked, withReason("node "+n.Name, r.Problem))
			}
		default:
			s.OfflineNodes = append(s.OfflineNodes, n.Name)
		}
	}
	slices.Sort(pendingNodes)
	slices.Sort(s.Blocked)
	slices.Sort(s.OfflineNodes)
	s.Pending = append(s.Pending, pendingNodes...)
	return s, err
}

func nodeReport(n *corev1.Node) (r security.NodeReport, ok bool) {
	err := json.Unmarshal([]byte(n.Annotations[security.NodeAnnotation]), &r)
	return r, err == nil
}

func withReason(host, reason string) string {
	if reason == "" {
		return host
	}
	return host + " (" + reason + ")"
}
