package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// leaderCheckInterval is how often a command that sees no progress asks whether the leader can make any.
const leaderCheckInterval = 15 * time.Second

var (
	errCommandRunning = errors.New("another `controld storage` command is running on this peer: wait for it, or interrupt it")
	errOutdatedLeader = errors.New("runs 0.2.0: run this command there, or upgrade that peer")
)

// preflightFunc checks a request, and returns the change to store.
type preflightFunc func(context.Context) (Change, error)

// beginAndFollow begins a change unless the same one is under way, and reports its progress until it is finished.
func (m *Manager) beginAndFollow(ctx context.Context, request ChangeRequest, preflight preflightFunc, report progress) error {
	id, err := m.begin(ctx, request, preflight)
	if err != nil || hostapi.IsDryRun(ctx) {
		return err
	}
	return m.Changes.follow(ctx, id, report, func() error { return m.checkLeader(ctx, false) })
}

func (m *Manager) begin(ctx context.Context, request ChangeRequest, preflight preflightFunc) (id string, _ error) {
	if !m.connecting.TryRLock() {
		return "", errCommandRunning
	}
	defer m.connecting.RUnlock()
	if err := m.Changes.Records.ReadIndex(ctx); err != nil {
		return "", err
	}
	if id, err := m.Changes.findUnfinished(request); err != nil || id != "" {
		return id, err
	}
	c, err := preflight(ctx)
	if err != nil {
		return "", err
	}
	// `controld storage enable` installs Ceph's programs itself.
	if err := m.checkLeader(ctx, request.Enable == nil); err != nil || hostapi.IsDryRun(ctx) {
		return "", err
	}
	c.Request = request
	return m.Changes.Begin(ctx, c)
}

// checkLeader returns an error if it is certain that the leader cannot run a change. 0.2.0 knows neither changes nor toolsRoute.
func (m *Manager) checkLeader(ctx context.Context, needsTools bool) error {
	leader, name := m.OtherLeader(connectTimeout)
	if leader == nil {
		return nil
	}
	tools, err := hostapi.Call(ctx, leader, toolsRoute, hostapi.None{})
	switch {
	case errors.Is(err, hostapi.ErrUnsupported):
		return fmt.Errorf("the leader %s %w", name, errOutdatedLeader)
	case err == nil && needsTools && !tools.Installed:
		return missingToolsError(name)
	}
	return nil
}

// follow reports the messages of a change from its beginning, and returns its result. It ends the change if checkLeader fails.
func (s ChangeStore) follow(ctx context.Context, id string, report progress, checkLeader func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := s.Records.Changes(ctx, changesPrefix)
	if err := s.Records.ReadIndex(ctx); err != nil {
		return fmt.Errorf("%w: the change has begun, see `controld status`", err)
	}
	var shown Change
	for {
		c, err := s.get(id)
		if err != nil {
			return err
		}
		if c.version.Revision == 0 {
			return errors.New("the change has ended, and another one has replaced its result: see `controld storage`")
		}
		if c, err = s.checked(c); err != nil {
			return err
		}
		for _, message := range c.Messages[min(len(shown.Messages), len(c.Messages)):] {
			report(message)
		}
		if c.Wait != "" && c.Wait != shown.Wait {
			report(c.Wait)
		}
		shown = c
		if c.isFinished() {
			return s.acknowledge(ctx, c)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: the change continues, see `controld status`", ctx.Err())
		case <-changed:
		case <-time.After(leaderCheckInterval):
			if err := checkLeader(); err != nil {
				return s.acknowledge(ctx, c.fail(err.Error()))
			}
		}
	}
}

// acknowledge takes a finished change off the status, and returns its result.
func (s ChangeStore) acknowledge(ctx context.Context, c Change) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	c.Reported = true
	_ = s.save(ctx, c) // Another command may have done it. Otherwise, the status only repeats the result.
	if c.Phase == phaseFailed {
		return errors.New(c.Error)
	}
	return nil
}

// commandFunc serves a `controld storage` command.
type commandFunc[Request any] func(context.Context, Request, progress) error

// withoutChanges refuses a command that replaces the connection while a change or another such command needs the old one.
func withoutChanges[Request any](m *Manager, command commandFunc[Request]) commandFunc[Request] {
	return func(ctx context.Context, request Request, report progress) error {
		if !m.connecting.TryLock() {
			return errCommandRunning
		}
		defer m.connecting.Unlock()
		if _, err := m.Changes.findUnfinished(ChangeRequest{}); err != nil {
			return err
		}
		return command(ctx, request, report)
	}
}
