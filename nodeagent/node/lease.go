package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	leaseSeconds = 40
	renewEvery   = 10 * time.Second
	renewRetry   = time.Second
	// renewTimeout outlasts a hanging admission webhook with the default timeout of 10 s.
	renewTimeout = 15 * time.Second
	readTimeout  = 5 * time.Second
)

// lostAfterAnnotation says after how long a silence the control plane gives the node up. The node asks by an empty one;
// controllers/nodelifecycle answers.
const lostAfterAnnotation = "tripod.dev/lost-after"

// Patient says whether the control plane is known to wait for as long as the Lease lasts.
func (m *Manager) Patient() bool {
	grace, err := time.ParseDuration(m.Node().Annotations[lostAfterAnnotation])
	return err == nil && grace >= leaseSeconds*time.Second
}

// renewInterval is the time between the starts of two renewals (docs/decisions/0026).
func (m *Manager) renewInterval() time.Duration {
	if m.Patient() {
		return 2 * renewEvery
	}
	return renewEvery
}

// renewLease renews the node's Lease until ctx ends. A renewal that reaches a peer counts as a heartbeat even if it
// fails, so those retries slow down to the usual interval. A renewal that reaches no peer is retried soon.
func (m *Manager) renewLease(ctx context.Context) {
	var held *coordinationv1.Lease
	m.heartbeat.record(nil) // The node has just registered.
	for backoff := renewRetry; ; {
		began, next := time.Now(), renewEvery
		attempt, cancel := context.WithTimeout(ctx, min(renewTimeout, m.renewInterval()))
		l, err := m.renew(attempt, held)
		timedOut := attempt.Err() != nil
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			backoff = renewRetry
		case timedOut:
			next, backoff = backoff, m.renewInterval()
		case !isAPIResponse(err), held != nil && (apierrors.IsConflict(err) || apierrors.IsNotFound(err)):
			next = time.Since(began) + renewRetry
		default:
			next, backoff = backoff-rand.N(backoff/10), min(2*backoff, m.renewInterval())
		}
		if err != nil {
			m.cfg.Log.Warn("cannot renew the node's Lease; retrying", "node", m.cfg.Name, "err", err)
		}
		if recovered := m.heartbeat.record(err); recovered {
			// The control plane may have marked the node Unknown meanwhile, and the watch may not say so.
			unchanged := m.nodeIsReadyAndUnchanged(ctx)
			m.mu.Lock()
			m.untold = m.untold || !unchanged
			m.mu.Unlock()
			m.Kick()
		}
		if err == nil && m.cfg.LeaseRenewed != nil {
			m.cfg.LeaseRenewed(l.ResourceVersion)
		}
		held = l
		if !delay.Sleep(ctx, next-time.Since(began)) {
			return
		}
		if err == nil && !delay.Sleep(ctx, m.renewInterval()-time.Since(began)) {
			return
		}
	}
}

// nodeIsReadyAndUnchanged reports whether the API has the cached version of the Node, and shows it as ready. The read is
// much cheaper than a status update. If every failed renewal caused one of those, overloaded peers could not recover.
func (m *Manager) nodeIsReadyAndUnchanged(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	current, err := m.cfg.Client.CoreV1().Nodes().Get(ctx, m.cfg.Name, metav1.GetOptions{})
	return err == nil && current.ResourceVersion == m.Node().ResourceVersion && kubenode.IsReady(current)
}

// isAPIResponse reports whether err is a peer's answer.
func isAPIResponse(err error) bool {
	var status apierrors.APIStatus
	return errors.As(err, &status)
}

// renew writes the Lease, and reads it first if held is nil. It returns the Lease for the next attempt also with an
// error, unless the stored one may differ from it.
func (m *Manager) renew(ctx context.Context, held *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	leases := m.cfg.Client.CoordinationV1().Leases(v1.NamespaceNodeLease)
	m.mu.Lock()
	ref := m.ref
	m.mu.Unlock()
	if held == nil {
		cur, err := leases.Get(ctx, m.cfg.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			l := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: m.cfg.Name, Namespace: v1.NamespaceNodeLease}}
			m.stamp(l, ref)
			if cur, err = leases.Create(ctx, l, metav1.CreateOptions{}); err != nil {
				return nil, fmt.Errorf("create lease: %w", err)
			}
			return cur, nil
		}
		if err != nil {
			return nil, fmt.Errorf("get lease: %w", err)
		}
		held = cur
	}
	l := held.DeepCopy()
	m.stamp(l, ref)
	clearManagedFields(l)
	got, err := leases.Update(ctx, l, metav1.UpdateOptions{})
	if err != nil {
		if !apierrors.IsForbidden(err) && !apierrors.IsInvalid(err) && !apierrors.IsBadRequest(err) && !apierrors.IsTooManyRequests(err) && !apierrors.IsInternalError(err) {
			held = nil
		}
		return held, fmt.Errorf("update lease: %w", err)
	}
	return got, nil
}

// clearManagedFields makes an update remove the Lease's managed fields, after which the API server no longer tracks them
// in each renewal. It keeps them if someone uses server-side apply on the Lease.
func clearManagedFields(l *coordinationv1.Lease) {
	applied := func(e metav1.ManagedFieldsEntry) bool { return e.Operation == metav1.ManagedFieldsOperationApply }
	if len(l.ManagedFields) > 0 && !slices.ContainsFunc(l.ManagedFields, applied) {
		l.ManagedFields = []metav1.ManagedFieldsEntry{{}} // An empty list would leave them unchanged.
	}
}

func (m *Manager) stamp(l *coordinationv1.Lease, ref *metav1.OwnerReference) {
	now, seconds, name := metav1.NowMicro(), int32(leaseSeconds), m.cfg.Name
	l.Spec.RenewTime, l.Spec.LeaseDurationSeconds, l.Spec.HolderIdentity = &now, &seconds, &name
	if ref != nil && ref.UID != "" {
		l.OwnerReferences = []metav1.OwnerReference{*ref}
	}
}

// heartbeat is the result of the latest Lease renewals.
type heartbeat struct {
	mu        sync.Mutex
	succeeded time.Time
	err       error // of the last attempt
}

// record notes the result of a renewal, and reports whether it is the first success after a failure.
func (h *heartbeat) record(err error) (recovered bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	recovered = err == nil && h.err != nil
	if h.err = err; err == nil {
		h.succeeded = time.Now()
	}
	return recovered
}

// HeartbeatProblem returns an error once the Lease has expired because it cannot be renewed.
func (m *Manager) HeartbeatProblem() error {
	h := &m.heartbeat
	h.mu.Lock()
	defer h.mu.Unlock()
	if age := time.Since(h.succeeded); h.err != nil && age > leaseSeconds*time.Second {
		return fmt.Errorf("the node's Lease has not been renewed for %s, so the cluster may consider this node unreachable; check the network and `controld status` on a peer: %w", age.Round(time.Second), h.err)
	}
	return nil
}
