package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// notReadyGracePeriod is how long a Ready node may fail its checks before it reports NotReady, as in kubelet. NotReady removes
// its pods from their Services even if they are healthy, and the runtime may only be restarting for an upgrade.
const notReadyGracePeriod = 30 * time.Second

// ErrFenced, as a result of Config.Health, makes the node NotReady without a grace period.
var ErrFenced = errors.New("the node was fenced")

// SetNotReady makes the node report NotReady immediately with the given reason. nil clears the override.
func (m *Manager) SetNotReady(reason error) {
	m.mu.Lock()
	m.closed = reason
	m.mu.Unlock()
	m.Kick()
}

// readyConditionError returns the error to report in the Ready condition, given the current check result. It suppresses the error
// for notReadyGracePeriod if the node was Ready, even across a restart of noded, but not after a reboot, which stops all pods.
// A check that timed out only shows that the runtime hung at checkStart, so its duration does not count.
func (m *Manager) readyConditionError(reported *v1.NodeCondition, booted bool, checkStart time.Time, checkErr error) error {
	m.mu.Lock()
	closed := m.closed
	m.mu.Unlock()
	if closed != nil {
		return closed
	}
	if checkErr == nil {
		m.fine = time.Now()
		return nil
	}
	if !booted && !errors.Is(checkErr, ErrFenced) && reported != nil && reported.Status == v1.ConditionTrue && checkStart.Sub(m.fine) < notReadyGracePeriod {
		return nil
	}
	return checkErr
}

// mayHaveRunningPods returns false only if the runtime confirms that no sandbox is running.
func (m *Manager) mayHaveRunningPods(ctx context.Context) bool {
	sandboxes, err := m.cfg.Runtime.ListPodSandbox(ctx, nil)
	return err != nil || slices.ContainsFunc(sandboxes, func(s *runtimeapi.PodSandbox) bool { return s.State == runtimeapi.PodSandboxState_SANDBOX_READY })
}

// checkReady returns why pods cannot run on this host, or nil. st and err are the result of the runtime's Status call.
func (m *Manager) checkReady(st *runtimeapi.StatusResponse, err error) error {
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

// SetCriticalProblem makes the Ready condition describe a problem that does not keep pods from running, so that the
// peers can report it. An empty message withdraws it.
func (m *Manager) SetCriticalProblem(message string) {
	m.mu.Lock()
	changed := (m.criticalProblem == "") != (message == "") // Another text waits for the next periodic update.
	m.criticalProblem = message
	m.mu.Unlock()
	if changed {
		m.Kick()
	}
}

// qualifyReady gives a true Ready condition the reason why the node is not fully healthy, if there is one.
func (m *Manager) qualifyReady(ready *v1.NodeCondition, sandboxErr error) {
	m.mu.Lock()
	problem := m.criticalProblem
	m.mu.Unlock()
	switch {
	case ready.Status != v1.ConditionTrue:
	case sandboxErr != nil:
		ready.Reason, ready.Message = kubenode.ReasonSandboxUnavailable, sandboxErr.Error()
	case problem != "":
		ready.Reason, ready.Message = kubenode.ReasonCriticalProblem, problem
	}
}
