package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// FenceNode cordons a node and revokes its lease, even if the node still renews it. The leader then fences the node with
// the usual proof. The node gets no new lease until it is uncordoned. It works on any peer, and can be repeated.
func (m *Manager) FenceNode(ctx context.Context, name string) error {
	if !m.cachesSynced() {
		return errNotReady
	}
	if err := m.checkFenceRequest(ctx, name); err != nil {
		return fmt.Errorf("cannot fence node %s: %w", name, err)
	}
	if hostapi.IsDryRun(ctx) {
		return nil
	}
	cordon := []byte(`{"spec":{"unschedulable":true}}`)
	_, err := m.api.Load().client.CoreV1().Nodes().Patch(ctx, name, types.MergePatchType, cordon, metav1.PatchOptions{})
	if err != nil {
		return fmt.Errorf("cannot fence node %s: %w", name, err)
	}
	if err := records.Retry(func() error { return m.revokeOnRequest(ctx, name) }); err != nil {
		return fmt.Errorf("node %s is cordoned, but the revocation of its lease failed: %w; repeat the command, or run `kubectl uncordon %[1]s`", name, err)
	}
	m.cfg.Log.Warn("revoked a fencing lease at an operator's request", "node", name)
	return nil
}

// checkFenceRequest returns an error if the node cannot be fenced now.
func (m *Manager) checkFenceRequest(ctx context.Context, name string) error {
	n, current, _, err := m.readForFencing(ctx, name)
	if err != nil {
		return err
	}
	if err := m.checkRevocable(n, current); err != nil {
		return err
	}
	if n.revokedOrFenced() {
		return nil
	}
	return m.checkWitnessesAnswer(ctx, n)
}

func (m *Manager) readForFencing(ctx context.Context, name string) (n nodeLease, current settings, version records.Version, err error) {
	if err := m.cfg.Records.ReadIndex(ctx); err != nil {
		return n, current, version, fmt.Errorf("%w: see `controld status`", err)
	}
	node, err := m.nodeFor(ctx, name, m.leases.get(name))
	if err != nil {
		return n, current, version, fmt.Errorf("%w: see `kubectl get nodes`", err)
	}
	current, version, err = m.leases.settings()
	n = m.leaseOf(node)
	return n, current, version, errors.Join(err, n.err)
}

func (m *Manager) checkRevocable(n nodeLease, current settings) error {
	switch {
	case !current.Enabled:
		return fmt.Errorf("fencing is disabled: power the host off, and %s", outOfServiceStep(n))
	case n.revokedOrFenced():
		return nil
	case !current.allowsRevoking(n.record):
		return fmt.Errorf("its lease is not armed, so its pods would not stop: power the host off, and %s", outOfServiceStep(n))
	case m.limitReached(n):
		return errors.New("the limit on fenced nodes is reached: raise it with `controld fencing enable --max-fenced`")
	}
	return nil
}

// checkWitnessesAnswer prevents a revocation that would stop the pods without allowing their replacement.
func (m *Manager) checkWitnessesAnswer(ctx context.Context, n nodeLease) error {
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	enough := func(a witnessAnswers) bool {
		return hasRevocationQuorum(n.Lease, func(witness string) bool { _, ok := a[witness]; return ok })
	}
	if answers, failures := m.askWitnesses(newSpawner(ctx, &requests), n, fencing.StatusRoute, enough); !enough(answers) {
		return fmt.Errorf("too few of its witnesses answer (%w): bring them back, or power the host off and %s", failures, outOfServiceStep(n))
	}
	return nil
}

func (m *Manager) revokeOnRequest(ctx context.Context, name string) error {
	n, current, version, err := m.readForFencing(ctx, name)
	if err != nil {
		return err
	}
	if err := m.checkRevocable(n, current); err != nil {
		return err
	}
	if n.Requested = true; n.revokedOrFenced() {
		return m.write(ctx, n)
	}
	return m.storeRevocation(ctx, n, current, version)
}

// heldByOperator reports whether a node must stay without a lease. Otherwise a running node would clean up and take a
// new lease before the leader has moved its pods.
func (m *Manager) heldByOperator(ctx context.Context, n nodeLease, current settings) (bool, error) {
	if !n.Requested || !current.Enabled {
		return false, nil
	}
	if n.node.Spec.Unschedulable {
		return true, nil
	}
	node, err := m.api.Load().client.CoreV1().Nodes().Get(ctx, n.node.Name, metav1.GetOptions{}) // The cache may lack the cordon.
	return err == nil && node.Spec.Unschedulable, err
}
