package node

import (
	"errors"
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// readyGrace is how long a node that was ready may fail before that is told: its
// pods leave their Services then, though all of them may run well. The runtime may be
// about to be restarted by an upgrade. kubelet gives it as long.
const readyGrace = 30 * time.Second

// Closed has the node told at once not to be ready, for this reason; nil takes that back.
func (m *Manager) Closed(why error) {
	m.mu.Lock()
	m.closed = why
	m.mu.Unlock()
	m.Kick()
}

// readiness is why to say that pods cannot run on this host, given why they cannot
// now. For a while that is nothing if the node was told to be ready, also by an earlier
// noded; not over a reboot, which ends the pods.
func (m *Manager) readiness(told *v1.NodeCondition, booted bool, now error) error {
	m.mu.Lock()
	closed := m.closed
	m.mu.Unlock()
	if closed != nil {
		return closed
	}
	if now == nil {
		m.fine = time.Now()
		return nil
	}
	if !booted && told != nil && told.Status == v1.ConditionTrue && time.Since(m.fine) < readyGrace {
		return nil
	}
	return now
}

// ready says why pods cannot run on this host now; st or err is what the runtime
// says of itself.
func (m *Manager) ready(st *runtimeapi.StatusResponse, err error) error {
	var errs []error
	if m.cfg.Health != nil {
		errs = append(errs, m.cfg.Health())
	}
	if err != nil {
		return errors.Join(append(errs, fmt.Errorf("container runtime is down: %w", err))...)
	}
	for _, c := range st.GetStatus().GetConditions() {
		if c.Status {
			continue
		}
		switch c.Type {
		case runtimeapi.RuntimeReady:
			errs = append(errs, fmt.Errorf("container runtime is not ready: %s %s", c.Reason, c.Message))
		case runtimeapi.NetworkReady:
			errs = append(errs, fmt.Errorf("container runtime network not ready: %s %s", c.Reason, c.Message))
		}
	}
	if m.cfg.Network != nil {
		if err := m.cfg.Network(); err != nil {
			errs = append(errs, fmt.Errorf("pod network not ready: %w", err))
		}
	}
	return errors.Join(errs...)
}
