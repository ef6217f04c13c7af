// Package node applies the site's settings for nodes, and keeps them for a start without a peer.
//
// A new value is first checked against the host, and then saved as a trial. The trial becomes the node's good state when
// a reload has succeeded, or when noded has served after a restart. Otherwise the node returns to its good state and
// saves the failure, so that it does not try the same values again.
package node

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

const (
	// maxStarts is more than one, because a power loss looks like a crash.
	maxStarts = 2
	// A trial succeeds when noded has served for trialServing without a break. trialTimeout is shorter than the time
	// after which a silent node is NotReady.
	trialServing, trialTimeout = 3 * time.Second, 30 * time.Second
	trialPollInterval          = 250 * time.Millisecond
)

// Manager holds the site's settings of one noded process. Only Start, the feature's task and Stopped change its state,
// and they follow each other.
type Manager struct {
	stateDir string
	loadFile func() (config.Config, error)
	log      *slog.Logger

	state atomic.Pointer[state]
	// readError is why the file could not be read at the start, until it is written again.
	readError atomic.Pointer[error]
	refusals  atomic.Pointer[[]nodesettings.Refusal]
	retry     atomic.Bool
	wake      chan struct{}
}

// Start returns the configuration that this process runs with: file, which is noded.yaml, and the saved values of the
// site that pass check. loadFile reads noded.yaml again. The caller must call Stopped before it exits.
func Start(file config.Config, loadFile func() (config.Config, error), check Check, log *slog.Logger) (*Manager, config.Config, error) {
	m := &Manager{stateDir: file.StateDir, loadFile: loadFile, log: log, wake: make(chan struct{}, 1)}
	s, err := readState(m.stateDir)
	if err != nil {
		m.readError.Store(&err)
	}
	s = s.withWritten(file.Written)
	// The host or noded.yaml may have changed since noded served with these values.
	var refusals []nodesettings.Refusal
	s.Good, refusals = accept(file, nodesettings.Resolved{}, s.Good, check)
	if s.Trial != nil {
		s = m.beginTrial(s, file, check)
	}
	for _, f := range s.Failures {
		refusals = append(refusals, f.Refusal)
	}
	m.state.Store(&s)
	m.setRefusals(refusals)
	c, err := s.next().Values.Apply(file)
	return m, c, err
}

// beginTrial counts this start, or takes the trial back.
func (m *Manager) beginTrial(s state, file config.Config, check Check) state {
	if s.Trial.Starts >= maxStarts {
		s = s.takenBack("noded did not start with the new value: " + cmp.Or(s.Trial.Error, "it crashed or was killed, as `journalctl -u noded` shows"))
		m.warnUnsaved(s.write(m.stateDir))
		return s
	}
	accepted, refusals := accept(file, s.Good, s.Trial.Resolved, check)
	for _, r := range refusals {
		s = s.withFailure(r)
	}
	s.Trial = &trial{Resolved: accepted, Wanted: s.Trial.Wanted, Starts: s.Trial.Starts + 1, Error: s.Trial.Error}
	if err := s.write(m.stateDir); err != nil { // A start that is not counted could repeat forever.
		return s.takenBack(err.Error())
	}
	return s
}

// Stopped records how a process has ended whose trial was not decided yet. err is nil after an orderly stop.
func (m *Manager) Stopped(err error) {
	s := *m.state.Load()
	if s.Trial == nil || s.Trial.Starts == 0 {
		return
	}
	s.Trial = new(*s.Trial)
	if err != nil {
		s.Trial.Error = err.Error()
	} else {
		s.Trial.Starts--
	}
	m.warnUnsaved(m.commit(s))
}

// decideTrial waits until noded serves with the values that it was started with, or restarts it with the previous ones.
func (m *Manager) decideTrial(ctx context.Context, n *feature.Node, serving func() error) error {
	s := *m.state.Load()
	if s.Trial == nil {
		return nil
	}
	var problem error
	began := time.Now()
	for since := began; time.Since(since) < trialServing; {
		if !delay.Sleep(ctx, trialPollInterval) {
			return ctx.Err()
		}
		if problem = serving(); problem == nil {
			continue
		}
		if since = time.Now(); since.Sub(began) >= trialTimeout {
			break
		}
	}
	if problem == nil {
		m.warnUnsaved(m.commit(s.confirmed()))
		return nil
	}
	m.warnUnsaved(m.commit(s.takenBack("noded did not serve with the new value: " + problem.Error())))
	err := n.RequestRestart("noded does not serve with the site's new settings, and returns to the previous ones", "err", problem)
	if errors.Is(err, feature.ErrRestart) {
		return err
	}
	m.log.Error("noded cannot restart to return to the site's previous settings; correct noded.yaml", "err", err)
	return nil
}

// LoadConfig returns the configuration that the next start would use.
func (m *Manager) LoadConfig() (config.Config, error) {
	file, err := m.loadFile()
	if err != nil {
		return file, err
	}
	return effective(file, m.state.Load().next())
}

// commit makes s the state of this process, even if it cannot be saved.
func (m *Manager) commit(s state) error {
	m.state.Store(&s)
	if err := s.write(m.stateDir); err != nil {
		return err
	}
	m.readError.Store(nil)
	return nil
}

func (m *Manager) warnUnsaved(err error) {
	if err != nil {
		m.log.Warn("the state of the site's settings is not saved", "err", err)
	}
}

// setRefusals logs those that are new.
func (m *Manager) setRefusals(refusals []nodesettings.Refusal) {
	known := map[string]bool{}
	if previous := m.refusals.Swap(&refusals); previous != nil {
		for _, r := range *previous {
			known[r.Reason] = true
		}
	}
	for _, r := range refusals {
		if !known[r.Reason] {
			m.log.Warn("this node does not use some of the site's settings", "keys", strings.Join(r.Keys, ", "), "reason", r.Reason)
		}
	}
}

func (m *Manager) warnings(node string) (warnings []health.Warning) {
	if err := m.readError.Load(); err != nil {
		warnings = append(warnings, health.Newf(health.NodeSettingsRefused, node, "node %s runs without the site's settings until a peer sends them: %v", node, *err))
	}
	for _, r := range *m.refusals.Load() {
		warnings = append(warnings, r.Warning(node))
	}
	return warnings
}
