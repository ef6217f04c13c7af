package podfence

import (
	"context"
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

// rebootRetryInterval is the time between two attempts of a reset that has failed or must wait.
const rebootRetryInterval = 10 * time.Second

// discardOrReboot reports whether the data was discarded. The discard continues while a reset is not possible.
func (m *Manager) discardOrReboot(ctx context.Context, lease string, plan discard.Plan) bool {
	done := make(chan error, 1)
	go func() { done <- discard.Run(ctx, plan) }()
	for wait := m.cfg.CleanupTimeout; ; wait = min(wait, rebootRetryInterval) {
		select {
		case err := <-done:
			return err == nil
		case <-time.After(wait):
		}
		m.mu.Lock()
		reason := fmt.Sprintf("after %s, the cleanup of the fenced pods was still trying to %s", m.cfg.CleanupTimeout, m.cleanupStep)
		m.mu.Unlock()
		if err := m.reboot(ctx, reason, func() bool { return len(done) == 0 }); err != nil {
			m.report(ctx, agentapi.CleanupReport{Lease: lease, Killed: true, Problem: fmt.Sprintf("%v; %s", err, reason)})
		}
	}
}

// reboot resets the host, which is the only other way to be sure that its unwritten data is gone. If it returns, the error
// says why it has not done so, and nil means that the reset is no longer needed.
func (m *Manager) reboot(ctx context.Context, reason string, stillNeeded func() bool) error {
	const waiting = "noded must reset this host, but waits: %w: check the peers with `controld status`, or reboot this host anyway"
	if err := m.cfg.CheckQuorum(ctx); err != nil {
		return fmt.Errorf(waiting, err)
	}
	m.cfg.Logger.Error("resetting the host to discard the unwritten data of its fenced pods", "reason", reason)
	saving, saved := context.WithTimeout(ctx, callTimeout) // The disk may hang too.
	go func() {
		defer saved()
		m.saveRebootReason(saving, reason)
	}()
	<-saving.Done()
	defer m.saveRebootReason(ctx, "")
	if err := m.cfg.Sync(ctx); err != nil {
		m.cfg.Logger.Warn("some file systems were not synced before the reset", "err", err)
	}
	if err := m.cfg.CheckQuorum(ctx); err != nil { // Another peer may have failed during the sync.
		return fmt.Errorf(waiting, err)
	}
	if !stillNeeded() {
		return nil
	}
	return fmt.Errorf("noded cannot reset the host (%w): switch the host off and on", m.cfg.Reboot())
}

// reportReboot explains a reset that ended the previous boot.
func (m *Manager) reportReboot(ctx context.Context) {
	m.mu.Lock()
	reason := m.saved.RebootReason
	m.mu.Unlock()
	if reason != "" {
		m.cfg.Logger.Warn("noded reset this host to discard the unwritten data of its fenced pods", "reason", reason)
		m.cfg.Node.Event(v1.EventTypeWarning, "FencingReboot", "noded reset the host: "+reason)
		m.saveRebootReason(ctx, "")
	}
}

func (m *Manager) saveRebootReason(ctx context.Context, reason string) {
	if !m.publisher.lock(ctx) {
		return
	}
	defer m.publisher.unlock()
	if err := m.saveState(func(s *savedState) { s.RebootReason = reason }); err != nil {
		m.cfg.Logger.Warn("cannot update the recorded reason for a reset of the host", "err", err)
	}
}
