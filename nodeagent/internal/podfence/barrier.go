package podfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// WaitingReason is the container state and the event of a pod that waits at the barrier.
const WaitingReason = "WaitingForFencingLease"

const (
	epochDisabled = "disabled"
	epochForced   = "forced"
)

var (
	errCleanup     = errors.New("the node was fenced, and is removing its old pods")
	errUnconfirmed = errors.New("the control plane has not confirmed that the pod is still assigned to this node")
)

// epoch names a period during which fencing replaces no pod of this node. It is empty if fenced pods may not start.
func epoch(status agentapi.Status) string {
	switch {
	case status.Blocked:
		return ""
	case status.Forced:
		return epochForced
	case status.Disabled:
		return epochDisabled
	case status.MayStart:
		return status.Lease
	}
	return ""
}

// leaseError returns why no fenced pod may start. The caller holds m.mu.
func (m *Manager) leaseError(status agentapi.Status) error {
	switch {
	case m.agentErr != nil:
		return m.agentErr
	case status.Cleanup != "":
		return errCleanup
	case status.Blocked:
		return errors.New("the node's fencing lease has expired")
	case epoch(status) == "":
		return errors.New("the control plane has not granted the node a fencing lease yet")
	}
	return nil
}

// barrierApplies reports whether the control plane may be able to fence this node. If fencing was on before noded started,
// that is so even without saved state, because the host may have been reinstalled. The caller holds m.mu.
func (m *Manager) barrierApplies() bool { return m.saved.enforcing || m.annotated && !m.seenOff }

// needsLease reports whether the barrier applies to a pod. The caller holds m.mu.
func (m *Manager) needsLease(pod *v1.Pod) bool {
	r := m.recordOf(pod.UID)
	if pods.Static(pod) {
		r.Exemption = podclass.StaticPod
	}
	return m.barrierApplies() && (r.Exemption == "" || !m.exempt(m.status, pod.UID))
}

// startError returns why a pod may not start. The caller holds m.mu.
func (m *Manager) startError(status agentapi.Status, pod *v1.Pod) error {
	if m.cleaning[pod.UID] {
		return errCleanup
	}
	if !m.needsLease(pod) {
		return nil
	}
	if err := m.leaseError(status); err != nil || status.Forced {
		return err
	}
	switch r := m.recordOf(pod.UID); {
	case r.Confirmed != epoch(status):
		return errUnconfirmed
	case r.Exemption == podclass.UnfilterableStorage && !status.Disabled:
		return errors.New("the packet filter is not known to cut off the pod's storage, and the control plane has not recorded its exemption from fencing yet")
	}
	return nil
}

// Check returns why a pod may not mount volumes or start containers now, or nil. Once in each epoch it reads the pod
// from the control plane, because a watch or a checkpoint may still show a pod that runs elsewhere by now. Call it for
// running pods too, so that their containers can restart during a later outage of the control plane.
func (m *Manager) Check(ctx context.Context, pod *v1.Pod) error {
	if !m.Active() {
		return nil
	}
	m.mu.Lock()
	current, err := epoch(m.status), m.startError(m.status, pod)
	unconfirmed := current != "" && current != epochForced && m.recordOf(pod.UID).Confirmed != current && !m.exempt(m.status, pod.UID)
	m.mu.Unlock()
	if !unconfirmed && !errors.Is(err, errUnconfirmed) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	readErr := m.cfg.Node.CheckAssigned(ctx, pod)
	m.mu.Lock()
	defer m.mu.Unlock()
	if readErr == nil {
		m.recordOf(pod.UID).Confirmed = current
		notify(m.resync)
	}
	if err = m.startError(m.status, pod); err != nil && readErr != nil {
		// This is the node authorizer's answer for a pod that is not bound to the node.
		if apierrors.IsForbidden(readErr) && strings.Contains(readErr.Error(), "no relationship found") {
			return fmt.Errorf("%w: the pod has probably been deleted or replaced on another node", err)
		}
		return fmt.Errorf("%w: %w", err, readErr)
	}
	return err
}

// operation is a mount or a start in progress.
type operation struct {
	pod    types.UID
	cancel context.CancelFunc
}

// BeginStart must succeed before a sandbox or a container is created. The packet filter then covers the addresses and
// volumes that the pod has. A cleanup cancels the returned context and waits for end, which may be called repeatedly.
func (m *Manager) BeginStart(ctx context.Context, pod *v1.Pod) (_ context.Context, end func(), _ error) {
	return m.begin(ctx, pod, false)
}

// BeginMount is like BeginStart, for mounting the pod's volumes. Until Mounted is called, the packet filter assumes that
// their servers can be anywhere.
func (m *Manager) BeginMount(ctx context.Context, pod *v1.Pod) (_ context.Context, end func(), _ error) {
	return m.begin(ctx, pod, slices.ContainsFunc(pod.Spec.Volumes, func(v v1.Volume) bool {
		return v.PersistentVolumeClaim != nil || v.Ephemeral != nil || v.CSI != nil || v.ISCSI != nil || v.NFS != nil
	}))
}

// Mounted records that all volumes of a pod are mounted.
func (m *Manager) Mounted(ctx context.Context, uid types.UID) {
	// An update in progress may have read the mount table too early to do without the flag.
	if !m.isMounting(uid) || !m.publisher.lock(ctx) {
		return
	}
	defer m.publisher.unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	// The next update inspects the volumes, and so keeps the exemption without a gap if they need one.
	r := m.recordOf(uid)
	r.Mounting, r.ExemptWhileMounting = false, false
	notify(m.resync)
}

func (m *Manager) isMounting(uid types.UID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.records[uid] != nil && m.records[uid].Mounting
}

func (m *Manager) begin(ctx context.Context, pod *v1.Pod, mounting bool) (context.Context, func(), error) {
	if !m.Active() {
		return ctx, func() {}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	op := &operation{pod.UID, cancel}
	end := func() {
		cancel()
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.operations, op)
	}
	m.mu.Lock()
	m.operations[op] = struct{}{}
	needsLease, err := m.needsLease(pod), m.startError(m.status, pod)
	if err == nil && mounting {
		r := m.recordOf(pod.UID)
		r.Mounting, r.inspected = true, r.inspected && len(r.Volumes) > 0 // A repeated mount adds no storage.
	}
	m.mu.Unlock()
	if err == nil && needsLease {
		status, _, publishErr := m.publish(ctx)
		m.mu.Lock()
		startErr := m.startError(status, pod)
		m.mu.Unlock()
		err = cmp.Or(publishErr, startErr)
	} else {
		notify(m.resync)
	}
	if err != nil {
		end()
	}
	return ctx, end, err
}

// Suspended reports whether a pod is frozen or being cleaned up. Its worker must then leave it alone: a frozen
// container cannot be stopped, and an ordinary unmount would keep the unwritten data for later.
func (m *Manager) Suspended(uid types.UID) bool {
	if !m.Active() {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.cleaning[uid] || m.status.Blocked && !m.exempt(m.status, uid)
}

// Interrupted reports whether fencing may have cut a pod off at any time since the given one.
func (m *Manager) Interrupted(uid types.UID, since time.Time) bool {
	if !m.Active() {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return (m.mayBeCutOff() || m.resumed.After(since)) && !m.exempt(m.status, uid)
}
