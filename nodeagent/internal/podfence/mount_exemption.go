package podfence

import (
	"context"
	"errors"
	"maps"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const exemptionPollInterval = 100 * time.Millisecond

var errExemptionPending = errors.New("the control plane has not recorded yet that fencing must not replace the pod during this mount: " +
	"see `noded fencing status`")

// ExemptWhileMounting must succeed, after BeginMount, before the host writes to a disk that the packet filter may not cut
// off. Whether it does is known only after the mount. The leader must not give the disk to a replacement before then, so
// the pod is exempt until Mounted is called. ctx must end with the attempt, before that call.
func (m *Manager) ExemptWhileMounting(ctx context.Context, pod *v1.Pod) error {
	m.mu.Lock()
	if !m.Active() {
		maps.DeleteFunc(m.earlyMounts, func(_ types.UID, mount context.Context) bool { return mount.Err() != nil })
		m.earlyMounts[pod.UID] = ctx
		m.mu.Unlock()
		return nil
	}
	r := m.recordOf(pod.UID)
	r.Mounting, r.ExemptWhileMounting = true, true
	needsLease := m.needsLease(pod)
	m.mu.Unlock()
	if !needsLease { // The pod is exempt already, or the request that arms the lease will list it.
		notify(m.resync)
		return nil
	}
	for deadline := time.Now().Add(callTimeout); time.Now().Before(deadline); {
		if recorded, err := m.requestExemption(ctx, pod); err != nil || recorded {
			return err
		}
		if !delay.Sleep(ctx, exemptionPollInterval) {
			return ctx.Err()
		}
	}
	return errExemptionPending
}

// requestExemption reports whether the leader can no longer replace the pod. It relies only on the agent's answer to the
// request, because m.status may still show an exemption that the agent has withdrawn since.
func (m *Manager) requestExemption(ctx context.Context, pod *v1.Pod) (recorded bool, _ error) {
	status, _, err := m.publish(ctx)
	if err != nil {
		return false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.startError(status, pod); err != nil {
		return false, err
	}
	return status.Disabled || status.Forced || m.exempt(status, pod.UID), nil
}

// adoptEarlyMounts exempts the pods whose mounts began while fencing was off, in time for the request that arms the lease.
// The caller holds m.mu.
func (m *Manager) adoptEarlyMounts() {
	for uid, mount := range m.earlyMounts {
		if mount.Err() == nil {
			r := m.recordOf(uid)
			r.Mounting, r.ExemptWhileMounting = true, true
		}
	}
	clear(m.earlyMounts)
}
