package peer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// armingTime is how long a node that has just become Ready may be unarmed without a warning.
	armingTime = time.Minute
	// maxWarnings keeps the output of `controld status` on the screen.
	maxWarnings = 10

	pauseReason = "fencing is paused until the hosts are back from the site's power-off: see `controld status`"
)

// Status returns the fencing state of all nodes, as of this peer's local store.
func (m *Manager) Status() (fencingapi.FencingStatus, error) {
	status, err := m.nodeStatus()
	if status.Paused = status.Enabled && m.checkPaused(); status.Paused {
		status.Warnings = slices.Insert(status.Warnings, 0, pauseReason)
	}
	return status, err
}

// nodeStatus omits a pause, which `controld status` reports as a part of the power-off.
func (m *Manager) nodeStatus() (fencingapi.FencingStatus, error) {
	if !m.cachesSynced() {
		return fencingapi.FencingStatus{}, errNotReady
	}
	current, _, err := m.leases.settings()
	if err != nil {
		return fencingapi.FencingStatus{}, err
	}
	nodes, now := m.allNodes(), time.Now()
	slices.SortFunc(nodes, func(a, b nodeLease) int { return cmp.Compare(a.node.Name, b.node.Name) })
	pool := newWitnessPool(nodes, m.cfg.PeerMatcher())
	status := fencingapi.FencingStatus{Enabled: current.Enabled, MaxFenced: current.maxFenced(), Nodes: make([]fencingapi.FencingNode, 0, len(nodes))}
	status.Fenced, status.Limit = fencedAndLimit(current, nodes)
	if current.Enabled {
		status.LeaseSeconds = int(current.leaseTime().Seconds())
	}
	for _, n := range nodes {
		s := describeNode(n, current)
		s.WitnessesChanging = s.State == fencingapi.FencingArmed &&
			(len(n.Lease.PreviousWitnesses) > 0 || !slices.Equal(n.Lease.Witnesses, pool.choose(n.node, n.Lease.Witnesses, n.Avoided, now)))
		status.Nodes = append(status.Nodes, s)
		if current.Enabled {
			status.Advice = append(status.Advice, leaseTimeAdvice(n, current.leaseTime())...)
		}
		if needsAttention(n, s) {
			status.Warnings = append(status.Warnings, fmt.Sprintf("node %s %s: %s", s.Name, statePhrases[s.State], s.Reason))
		}
	}
	status.Warnings = append(status.Warnings, m.monitor.warnings()...)
	if more := len(status.Warnings) - maxWarnings; more > 1 {
		status.Warnings = append(status.Warnings[:maxWarnings], fmt.Sprintf("%d more nodes have fencing problems: see `controld fencing status`", more))
	}
	return status, nil
}

// Warnings returns the fencing problems for `controld status`.
func (m *Manager) Warnings() []string {
	if _, version, err := m.leases.settings(); err != nil {
		return []string{err.Error()}
	} else if version.Revision == 0 {
		return nil
	}
	status, _ := m.nodeStatus() // A peer whose caches have not synced reports that itself.
	return status.Warnings
}

// statePhrases complete a sentence whose subject is a node.
var statePhrases = map[fencingapi.FencingState]string{
	fencingapi.FencingOff:       "is not protected by fencing, which is disabled",
	fencingapi.FencingUnarmed:   "is not protected by fencing",
	fencingapi.FencingArmed:     "is protected by fencing",
	fencingapi.FencingBlocked:   "is not fenced",
	fencingapi.FencingUnproven:  "is not fenced",
	fencingapi.FencingRevoked:   "is being fenced",
	fencingapi.FencingFenced:    "is fenced",
	fencingapi.FencingReleasing: "still depends on its fencing lease",
	fencingapi.FencingSuspended: "needs no fencing lease",
}

func needsAttention(n nodeLease, s fencingapi.FencingNode) bool {
	switch s.State {
	case fencingapi.FencingOff, fencingapi.FencingSuspended:
		return false
	case fencingapi.FencingUnarmed: // A node that is not Ready has a warning already.
		return n.err != nil || s.Ready && time.Since(kubenode.ReadyCondition(n.node).LastTransitionTime.Time) > armingTime
	case fencingapi.FencingRevoked, fencingapi.FencingFenced:
		return !machine.OffOnPurpose(n.node) || len(n.Pods) > 0
	}
	return s.Reason != ""
}

func describeNode(n nodeLease, current settings) fencingapi.FencingNode {
	s := fencingapi.FencingNode{
		Name: n.node.Name, Ready: kubenode.ReadyCondition(n.node).Status == corev1.ConditionTrue, Lease: n.Lease.ID, Witnesses: witnessNames(n.Lease.Witnesses),
		Watchdog: n.Lease.Report.Watchdog, ExemptPods: len(n.Lease.Exempt), FencedAt: n.FencedAt, Proof: n.Proof,
	}
	s.Joining = !s.Ready && kubenode.ReadyCondition(n.node).Status != corev1.ConditionUnknown && time.Since(n.node.CreationTimestamp.Time) < 2*armingTime
	s.State, s.Reason = stateOf(n, current)
	if n.Lease.IsArmed() {
		s.LeaseSeconds = int(n.Lease.LeaseTime().Seconds())
	}
	s.LeaseTimeChanging = s.State == fencingapi.FencingArmed && n.Lease.LeaseTime() != current.leaseTime()
	return s
}

func stateOf(n nodeLease, current settings) (state fencingapi.FencingState, reason string) {
	switch {
	case n.err != nil:
		return fencingapi.FencingUnarmed, n.err.Error()
	case n.Lease.State == fencing.Fenced:
		return fencingapi.FencingFenced, fencedReason(n)
	case n.Lease.IsRevoked() && n.Obstacle != "":
		return n.Obstacle, obstacleReason(n)
	case n.Lease.IsRevoked():
		return fencingapi.FencingRevoked, "its lease is revoked, and the leader is waiting for it to expire"
	case !current.Enabled && !n.Lease.IsArmed():
		return fencingapi.FencingOff, ""
	case autoscaling.Suspended(n.node) || machine.OffOnPurpose(n.node) && !n.Lease.IsArmed():
		return fencingapi.FencingSuspended, "its host was switched off on purpose"
	case !current.Enabled:
		return fencingapi.FencingReleasing, "it has not confirmed that fencing is disabled; if the host is up, see `noded fencing status` there"
	case !current.allowsRevoking(n.record):
		return fencingapi.FencingUnarmed, unarmedReason(n, current)
	case n.Obstacle != "":
		return n.Obstacle, obstacleReason(n)
	}
	return fencingapi.FencingArmed, n.Lease.Report.Problem
}

func fencedReason(n nodeLease) string {
	evidence := "its witnesses confirmed that its lease had expired"
	if n.Proof == proofBMC {
		evidence = "its BMC reported that the host was off"
	}
	next := "it returns to service automatically when the host is back and has cleaned up"
	if n.Requested && n.node.Spec.Unschedulable {
		next = "an operator has fenced it, so run `kubectl uncordon " + n.node.Name + "` when it is repaired"
	}
	if len(n.Pods) > 0 {
		next = "its pods are being deleted; if this persists, see `journalctl -u controld` on the leader"
	}
	return fmt.Sprintf("at %s %s; %s", n.FencedAt.Format(time.RFC3339), evidence, next)
}

func obstacleReason(n nodeLease) string {
	if n.Obstacle == fencingapi.FencingBlocked {
		return "it is silent, but the limit on fenced nodes is reached; bring a fenced host back, or raise the limit with `controld fencing enable --max-fenced`"
	}
	return fmt.Sprintf("it is silent, but too few of its witnesses (%s) answer to prove that its pods have stopped; bring them back, or power the host off and, unless its BMC confirms that, %s",
		strings.Join(witnessNames(allWitnesses(n.Lease)), ", "), outOfServiceStep(n))
}

func outOfServiceStep(n nodeLease) string {
	return fmt.Sprintf("run `kubectl taint node %s %s=:NoExecute`", n.node.Name, corev1.TaintNodeOutOfService)
}

func unarmedReason(n nodeLease, current settings) string {
	switch {
	case n.Lease.ID == "" || n.Epoch != current.Epoch:
		return "it has not requested a lease yet; if this persists, check that the store is not full, that the host is up, that its noded supports fencing, and `systemctl status noded-fencing` there"
	case n.Lease.Report.Problem != "":
		return n.Lease.Report.Problem
	case len(n.Avoided) > 0:
		return fmt.Sprintf("its witnesses, such as %s, do not answer it; check that they are up and that the firewall allows TCP port %d between the nodes",
			n.Avoided[0].Node, cmp.Or(n.Lease.Report.WitnessPort, fencing.DefaultWitnessPort))
	case len(n.Lease.Witnesses) == 0:
		return "no other node is available as a witness; fencing needs at least two running nodes"
	}
	return "it has a lease, but has not armed it; if this persists, see `noded fencing status` there"
}

func witnessNames(witnesses []fencing.WitnessRef) (names []string) {
	for _, w := range witnesses {
		names = append(names, w.Node)
	}
	return names
}
