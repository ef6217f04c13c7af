// Package peer keeps a peer's configuration equal to the site's. It passes edits in controld.yaml on to the store,
// applies the stored settings, restarts the peer where they need it, and takes back those with which it does not serve.
package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"sync"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
)

// ErrOutdatedStart asks for a new start before this peer serves, because the site has other settings than its copy had.
var ErrOutdatedStart = errors.New("the site's settings have changed while this peer was stopped")

// Dependencies are the parts of a peer that a Manager uses once the store is open.
type Dependencies struct {
	Secrets    *secretstore.Store
	Raft       operations.Raft
	Operations *operations.Registry
	Live       *feature.LiveConfig
	// Ready reports whether this peer serves, and HasLeader whether its cluster has a leader.
	Ready, HasLeader func() bool
	// Encrypts reports whether Secrets encrypts its values, which a cluster with the legacy profile does not.
	Encrypts func() bool
	// Waiting returns what this peer waits for before it serves.
	Waiting func() string
	// Check returns an error if a peer would not start with the configuration, and CheckIgnored if it would ignore a part.
	Check, CheckIgnored func(peer.Config) error
	// CheckNextStart returns an error if this peer would not start with its files as they are now.
	CheckNextStart func() error
	// SetDefaultPool gives the AddressPool "default" the addresses of siteconfig.PoolKey.
	SetDefaultPool func(ctx context.Context, addresses []string, onlyIfMissing bool) error
	// DrainWrites prepares a restart.
	DrainWrites func(context.Context)
}

// Manager holds this peer's settings. It is safe for concurrent use after Connect.
type Manager struct {
	id   peer.Identity
	path string // of controld.yaml; it is empty if there is no file to read again
	log  *slog.Logger
	deps Dependencies
	// config and started are what this process has started with.
	config  peer.Config
	started siteconfig.Settings

	settled chan struct{}
	wake    chan struct{}
	records recordCache
	trial   trial
	// editing serializes the passes that write this peer's edits to the store.
	editing sync.Mutex

	mu       sync.Mutex
	file     siteconfig.HostFile
	lines    siteconfig.Lines
	reloaded bool // lines are newer than the start
	state    siteconfig.State
	saved    siteconfig.State // what the disk has
	// applyErr says why the settings are not on this peer's disk, and editErr why its edits are not in the store.
	applyErr, editErr error
}

// Open combines this peer's file with its copy of the site's settings, and installs the files that they name.
func Open(file siteconfig.HostFile, path string, id peer.Identity, log *slog.Logger) (*Manager, error) {
	m := &Manager{
		id: id, path: path, log: log, config: file.Config, file: file, lines: file.Lines(),
		settled: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	var err error
	if m.state, err = siteconfig.ReadState(m.config.StateDir); err != nil {
		log.Warn("the local copy of the site's settings is unusable; it will be restored from the store", "error", err)
	}
	m.saved, m.state.Attempt = m.state, m.state.Attempt.AtStart()
	r := m.resolve()
	if r.Trial.Failure != "" {
		log.Error("starting with the previous values, because this peer did not serve with the new ones", "keys", r.Trial.Keys, "reason", r.Trial.Failure)
	}
	if err := siteconfig.RemoveUnused(m.installDir(), r.Wanted); err != nil {
		log.Warn("cannot remove the files of earlier settings", "error", err)
	}
	m.started = r.Wanted
	if m.config.SiteConfig, err = m.started.Install(m.installDir()); err != nil {
		return nil, err
	}
	if err := m.config.Validate(); err != nil {
		return nil, fmt.Errorf("controld.yaml, with the site's values for the other keys: %w", err)
	}
	// An edit that fails the checks of the start is the operator's to correct, but a value from the store is taken back.
	m.trial.atRisk.Store(r.Trial.Digest != "" && r.Trial.Failure == "" && !r.Trial.OwnEdits)
	return m, nil
}

// Config returns the configuration with which this process starts.
func (m *Manager) Config() peer.Config { return m.config }

// Connect must be called once, before the peer runs.
func (m *Manager) Connect(d Dependencies) { m.deps = d }

func (m *Manager) installDir() string { return siteconfig.InstallDir(m.config.StateDir) }

// view is the Manager's state at one moment.
type view struct {
	siteconfig.Resolution
	state    siteconfig.State
	lines    siteconfig.Lines
	reloaded bool
}

func (m *Manager) resolve() view {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.resolveLocked()
}

func (m *Manager) resolveLocked() view {
	return view{Resolution: m.state.Resolve(m.id.ID, m.lines), state: m.state, lines: m.lines, reloaded: m.reloaded}
}

// Settle compares the settings of this process with those of the site, before the API server is created. The store must
// have caught up.
func (m *Manager) Settle() error {
	if err := m.refresh(); err != nil {
		m.log.Warn("cannot follow the site's settings; retrying", "error", err)
	}
	v := m.resolve()
	if keys := m.started.NeedRestart(v.Wanted); len(keys) > 0 {
		m.trial.atRisk.Store(false)
		if err := m.save(func(*siteconfig.State) {}); err != nil {
			return fmt.Errorf("save the site's new settings: %w", err)
		}
		return fmt.Errorf("%w: %v", ErrOutdatedStart, keys)
	}
	m.beginTrial(v.Trial)
	close(m.settled)
	return nil
}

// refresh follows the local replica of the store.
func (m *Manager) refresh() error {
	m.mu.Lock()
	record, _, err := m.records.read(m.deps.Secrets)
	if record != nil { // Without one, the copy stays, and this peer offers it to the site.
		m.state.Record = record
		m.state.Baseline = m.state.BaselineOf(m.id.ID, m.lines)
		if m.state.Attempt.Digest != m.resolveLocked().Trial.Digest && !m.state.Attempt.Running {
			m.state.Attempt = siteconfig.Attempt{}
		}
	}
	m.mu.Unlock()
	return errors.Join(err, m.apply())
}

// apply saves the state, and puts into effect what needs no restart.
func (m *Manager) apply() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := m.resolveLocked()
	wanted := v.Wanted
	if len(v.Edits) > 0 && wanted.Validate() != nil {
		wanted = v.Stored
	}
	_, installErr := wanted.Install(m.installDir())
	if installErr == nil {
		config := m.config
		config.SiteConfig, installErr = wanted.With(m.started.Only(m.started.NeedRestart(wanted)...)).ValuesIn(m.installDir())
		if installErr == nil {
			m.deps.Live.Set(config)
		}
	}
	m.applyErr = errors.Join(installErr, m.saveLocked())
	return m.applyErr
}

func (m *Manager) save(change func(*siteconfig.State)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.state)
	return m.saveLocked()
}

func (m *Manager) saveLocked() error {
	if reflect.DeepEqual(m.state, m.saved) {
		return nil
	}
	if err := siteconfig.WriteState(m.config.StateDir, m.state); err != nil {
		return err
	}
	m.saved = m.state
	return nil
}

func (m *Manager) isSettled() bool {
	select {
	case <-m.settled:
		return true
	default:
		return false
	}
}
