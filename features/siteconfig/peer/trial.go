package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// A peer on trial has this long to serve while its cluster has a leader, and more if it has a large store to load.
	trialTime           = time.Minute
	trialBytesPerSecond = 2 << 20
	trialPollInterval   = 100 * time.Millisecond
)

// trial is the state of a start with settings that the peers have not served with yet.
type trial struct {
	// atRisk is set while a failure of this process counts against the settings.
	atRisk atomic.Bool
	// obstacle says why ordinary clients would not be served. It is nil without a trial.
	obstacle atomic.Pointer[error]
}

// beginTrial records this start, so that a crash is noticed too.
func (m *Manager) beginTrial(t siteconfig.Trial) {
	onTrial := t.Digest != "" && t.Failure == ""
	m.trial.atRisk.Store(onTrial)
	if onTrial {
		m.trial.obstacle.Store(new(errors.New("the new settings have not been tried yet")))
		m.saveAttempt(func(a *siteconfig.Attempt) { a.Digest, a.Running = t.Digest, true })
	}
}

func (m *Manager) saveAttempt(change func(*siteconfig.Attempt)) {
	if err := m.save(func(s *siteconfig.State) { change(&s.Attempt) }); err != nil {
		m.log.Warn("cannot save the state of the trial of new settings", "error", err)
	}
}

// CheckReady keeps a peer on trial from being ready, and so from getting clients, until it has served some of its own.
func (m *Manager) CheckReady() error {
	if obstacle := m.trial.obstacle.Load(); obstacle != nil {
		return *obstacle
	}
	return nil
}

// tryClients repeats a probe until it passes.
func (m *Manager) tryClients(ctx context.Context, probe func(context.Context) error) {
	delay.Until(ctx, 2*trialPollInterval, func() bool {
		if m.CheckReady() == nil {
			return true
		}
		if err := probe(ctx); err != nil {
			m.trial.obstacle.Store(&err)
			return false
		}
		m.trial.obstacle.Store(nil)
		return true
	})
}

// awaitTrial returns an error if this peer is on trial, and does not come to serve.
func (m *Manager) awaitTrial(ctx context.Context) error {
	if !m.trial.atRisk.Load() {
		return nil
	}
	limit := trialTime + time.Duration(m.deps.Secrets.Records.Local.Size()/trialBytesPerSecond)*time.Second
	for since := time.Now(); !m.deps.Ready(); {
		if !m.deps.HasLeader() {
			since = time.Now()
		}
		if time.Since(since) > limit {
			reason := m.CheckReady()
			if reason == nil {
				reason = errors.New("it waited for " + m.deps.Waiting())
			}
			return fmt.Errorf("it did not serve within %v: %w", limit, reason)
		}
		if !delay.Sleep(ctx, trialPollInterval) {
			return nil
		}
	}
	m.trial.atRisk.Store(false)
	m.saveAttempt(func(a *siteconfig.Attempt) { *a = siteconfig.Attempt{} })
	return nil
}

// Stopped takes the error with which this process ends, or nil. After an error on trial, the next start has the previous
// settings, and the result says so.
func (m *Manager) Stopped(cause error) error {
	if !m.trial.atRisk.Load() {
		return cause
	}
	if cause == nil {
		m.saveAttempt(func(a *siteconfig.Attempt) { a.Running = false })
		return nil
	}
	m.saveAttempt(func(a *siteconfig.Attempt) {
		*a = siteconfig.Attempt{Digest: m.started.RestartDigest(), Failure: strings.TrimPrefix(cause.Error(), taskName+": ")}
	})
	return fmt.Errorf("%w; the next start returns to the previous values of %s", cause, strings.Join(m.resolve().Trial.Keys, ", "))
}
