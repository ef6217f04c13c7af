package peer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// maxLag is how many Raft entries a healthy peer may be behind under load.
const maxLag = 10_000

// BasicWarnings evaluates the fields that are cheap to collect: readiness, peers, node conditions, leader tasks, the
// store's size, snapshots and split brains.
func (s Status) BasicWarnings() []health.Warning {
	if s.Starting {
		return []health.Warning{health.Newf(health.PeerStarting, s.Name, "this peer is starting: waiting for %s", s.Waiting)}
	}
	var w []health.Warning
	if !s.Ready {
		w = append(w, health.Newf(health.PeerNotServing, s.Name, "this peer is not serving: waiting for %s", s.Waiting))
	}
	if s.Leader == "" && (s.Ready || len(s.Peers) > 0) { // A peer without members is still joining.
		w = append(w, health.New(health.QuorumLost, "", "no leader is known, so writes are blocked: a quorum of the peers must be running and able to reach each other; until then, what this peer reports about the cluster may be outdated"))
	}
	voters := 0
	for _, p := range s.Peers {
		w = append(w, p.warnings()...)
		if p.Voter || p.Expected {
			voters++
		}
	}
	if voters > 0 && voters%2 == 0 {
		w = append(w, health.Newf(health.EvenVoterCount, "", "%d voting peers tolerate no more failures than %d: add or remove a peer to get an odd number", voters, voters-1))
	}
	for _, n := range s.Nodes {
		w = append(w, n.warnings()...)
	}
	w = append(w, s.leaderTaskWarnings()...)
	if err := s.Space.Problem(); err != nil {
		w = append(w, health.New(health.StoreSpaceLow, "", err.Error()))
	}
	for _, destination := range s.Snapshots {
		if err := destination.Problem(); err != nil {
			w = append(w, health.New(health.SnapshotsFailing, s.Name, err.Error()).WithSubject(destination.Place))
		}
	}
	return append(w, s.splitBrainWarnings()...)
}

// DetailedWarnings evaluates the fields that BasicWarnings leaves out. It ignores Problems and Supply.Worries, which hold
// the messages of warnings that the daemon's components create themselves.
func (s Status) DetailedWarnings(now time.Time) []health.Warning {
	var w []health.Warning
	if s.Security != nil && len(s.Security.Blocked) > 0 {
		const shown = 6
		blocked := s.Security.Blocked
		hosts := strings.Join(blocked[:min(len(blocked), shown)], ", ")
		if len(blocked) > shown {
			hosts += fmt.Sprintf(" and %d more", len(blocked)-shown)
		}
		w = append(w, health.Newf(health.SecurityRolloutBlocked, "", "the security settings cannot be applied on %s: fix the cause there, and the rollout continues", hosts))
	}
	for _, n := range s.Nodes {
		if n.Unreachable != "" && !n.SwitchedOff {
			w = append(w, health.Newf(health.NodeUnreachable, n.Name, "no peer can reach node %s (%s), so kubectl logs and exec fail there: if the host is up, open that port in the firewall, or set nodeIP in its /etc/noded/noded.yaml to an address that the peers can reach", n.Name, n.Unreachable))
		}
	}
	if s.NodesError != "" && s.Ready { // Otherwise the error is only a consequence.
		w = append(w, health.Newf(health.NodeListFailed, s.Name, "cannot list nodes: %s", s.NodesError))
	}
	if s.Encryption != nil {
		w = append(w, health.FromMessages(health.EncryptionFailing, s.Name, s.Encryption.Problem)...)
	}
	if s.Supply != nil {
		w = append(w, health.FromMessages(health.VersionMismatch, "", s.Supply.Notes...)...)
	}
	return append(w, s.certificateWarnings(now)...)
}

// warnings returns the most fundamental problem of a peer, if it has any.
func (p PeerStatus) warnings() []health.Warning {
	warn := func(code health.Code, format string, args ...any) []health.Warning {
		return []health.Warning{health.Newf(code, cmp.Or(p.Name, p.Address), format, args...)}
	}
	name := cmp.Or(p.Name, p.ID) // after a restart, the members have no names until a leader confirms the log
	switch {
	case p.Busy:
		return warn(health.StatusIncomplete, "peer %s (%s) is running, but has not reported its state within a second", name, p.Address)
	case p.Expected && !p.Reachable:
		return warn(health.PeerNotRejoined, "peer %s (%s) has not rejoined since the cluster was replaced: start controld there; if its data or certificates are lost, run `controld join --reset`; if it is permanently gone, run `controld member remove %s` here", name, p.Address, name)
	case !p.Reachable:
		return warn(health.PeerUnreachable, "peer %s (%s) does not answer: see `systemctl status controld` there", name, p.Address)
	case p.DiskFull:
		return warn(health.PeerDiskFull, "the disk of peer %s (%s) is full, with %d MiB left: free some space under /var/lib/controld there, or the peer will fall behind", name, p.Address, p.DiskFree>>20)
	case p.Behind != "":
		return warn(health.PeerDataOutdated, "peer %s (%s) returned without its newest data (%s): it votes again once it has caught up with the leader; if this persists, run `controld member remove %s` here and `controld join --reset` there", name, p.Address, p.Behind, name)
	case !p.Voter:
		return warn(health.PeerNotVoting, "peer %s (%s) does not vote yet: if this persists, run `controld join` there again", name, p.Address)
	case p.SlowDiskMillis > 0:
		return warn(health.PeerDiskSlow, "the disk of peer %s (%s) is slow, and takes %d ms for a write: check `dmesg` and the other users of that disk there", name, p.Address, p.SlowDiskMillis)
	case p.Lag > maxLag:
		return warn(health.PeerLagging, "peer %s (%s) is %d entries behind: if the lag does not shrink, check its disk and `journalctl -u controld` there", name, p.Address, p.Lag)
	}
	return nil
}

func (n NodeStatus) warnings() (w []health.Warning) {
	if n.SwitchedOff {
		return nil
	}
	if n.Ready != "True" {
		notReady := health.Newf(health.NodeNotReady, n.Name, "node %s is not ready (%s): see `kubectl describe node %s`", n.Name, n.Reason, n.Name)
		notReady.Since = n.NotReadySince
		w = append(w, notReady)
	}
	if n.Reason == "PodSandboxUnavailable" { // kubenode has the constant, but would link in the Kubernetes API types.
		w = append(w, health.Newf(health.PodSandboxUnavailable, n.Name, "node %s keeps its running pods, but cannot start new ones: see `noded status` there", n.Name))
	}
	if n.CriticalProblem != "" && n.Ready == "True" {
		w = append(w, health.Newf(health.NodeCriticalProblem, n.Name, "node %s reports %s", n.Name, n.CriticalProblem))
	}
	if n.NoServingCertificate {
		w = append(w, health.Newf(health.ServingCertificateInvalid, n.Name, "node %s has no valid serving certificate, so kubectl logs and exec fail there: see `kubectl get csr` and the leader's journal", n.Name))
	}
	for _, condition := range slices.Sorted(maps.Keys(n.Short)) {
		w = append(w, health.Newf(health.NodePressure, n.Name, "node %s has %s (%s): it rejects new pods that do not tolerate this, and may evict pods: see `noded status` there", n.Name, condition, n.Short[condition]).WithSubject(condition))
	}
	return w
}

// splitBrainWarnings returns one warning for each other side of a split brain, with the commands that resolve it.
func (s Status) splitBrainWarnings() (out []health.Warning) {
	for _, r := range s.Rivals {
		if !r.Serves && !r.Takes && s.StepsBack {
			out = append(out, health.Newf(health.SplitBrain, "", "split brain: this cluster, %s, stopped serving in favor of %s, which was last seen at %s (%s) and is unreachable now. If that cluster is permanently gone, run `controld follow --cluster %s --yes` on each peer of this one", s.ClusterID, r.ClusterID, r.Peer, r.Address, s.ClusterID).WithSubject(r.ClusterID))
			continue
		}
		state := "has data that this cluster lacks"
		switch {
		case r.Replaces:
			state = "was created to replace this cluster, which did not agree to it"
		case r.Serves:
			state = "is still serving"
		}
		advice := "run `controld follow` on each peer of this one"
		if !r.Takes {
			advice = "run `controld join --reset`, with a token from that cluster, on each peer of this one"
		}
		out = append(out, health.Newf(health.SplitBrain, "", "split brain: cluster %s on %s (%s) %s. Choose one cluster: to keep that one, %s; to keep this one, run `controld follow` on each peer of that one", r.ClusterID, r.Peer, r.Address, state, advice).WithSubject(r.ClusterID))
	}
	return out
}

// leaderTaskWarnings combines many tasks that wait for the same thing without an error, as the controllers of a new leader do.
func (s Status) leaderTaskWarnings() (w []health.Warning) {
	const maxSeparate = 5
	waiting := map[string][]string{}
	for _, d := range s.Duties {
		if !d.Healthy && d.LastError == "" {
			waiting[d.Message] = append(waiting[d.Message], d.Name)
		}
	}
	for _, d := range s.Duties {
		switch alike := waiting[d.Message]; {
		case d.Healthy:
		case d.LastError != "" || len(alike) <= maxSeparate:
			w = append(w, health.Newf(health.LeaderTaskFailing, s.Name, "%s is not healthy: %s %s", d.Name, d.Message, d.LastError).WithSubject(d.Name))
		case d.Name == alike[0]:
			w = append(w, health.Newf(health.LeaderTaskFailing, s.Name, "%s is not healthy: %s (the same holds for %d more tasks)", d.Name, d.Message, len(alike)-1).WithSubject(d.Name))
		}
	}
	return w
}
