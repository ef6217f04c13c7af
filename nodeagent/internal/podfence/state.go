package podfence

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const stateFormat = 1

// savedState is what must survive a reboot.
type savedState struct {
	// enforcing means that the file exists. It is written before the agent gets the complete list of pods that it needs
	// to arm the lease. See barrierApplies.
	enforcing bool
	Format    int `json:"format"`
	// Exempt holds the pods whose exemption the control plane has recorded. They start after a reboot without a lease.
	Exempt []types.UID `json:"exempt,omitempty"`
	// RebootReason says why a cleanup has reset the host. The log of that boot may be lost.
	RebootReason string `json:"rebootReason,omitempty"`
}

// savedRecords is what must survive a restart of noded.
type savedRecords struct {
	Format int                   `json:"format"`
	Pods   map[types.UID]*record `json:"pods"`
}

func (m *Manager) statePath() string   { return filepath.Join(m.cfg.StateDir, "noded.json") }
func (m *Manager) recordsPath() string { return filepath.Join(m.cfg.RuntimeDir, "noded-pods.json") }

// load treats a file that it cannot use as the strictest state: fencing is on, and no pod is exempt or confirmed.
func (m *Manager) load() (savedState, map[types.UID]*record) {
	var state savedState
	records := map[types.UID]*record{}
	data, err := os.ReadFile(m.statePath())
	if errors.Is(err, fs.ErrNotExist) {
		return state, records
	}
	if err != nil || json.Unmarshal(data, &state) != nil || state.Format != stateFormat {
		m.cfg.Logger.Warn("cannot use the saved fencing state; pods wait for the control plane", "path", m.statePath(), "err", err)
		state = savedState{}
	}
	state.enforcing = true
	var saved savedRecords
	if data, err := os.ReadFile(m.recordsPath()); err == nil && json.Unmarshal(data, &saved) == nil && saved.Format == stateFormat {
		for uid, r := range saved.Pods {
			if r != nil {
				records[uid] = r
			}
		}
	}
	return state, records
}

// saveState writes m.saved with a change, which takes effect once it is on disk. The caller holds the publisher's lock,
// and change runs with m.mu held.
func (m *Manager) saveState(change func(*savedState)) error {
	m.mu.Lock()
	state := m.saved
	change(&state)
	m.mu.Unlock()
	if !state.enforcing {
		return nil
	}
	state.Format = stateFormat
	if err := writeIfChanged(m.statePath(), state); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.saved = state
	return nil
}

// saveRecords needs the publisher's lock.
func (m *Manager) saveRecords() error {
	saved := savedRecords{Format: stateFormat, Pods: map[types.UID]*record{}}
	m.mu.Lock()
	for uid, r := range m.records {
		saved.Pods[uid] = new(*r)
	}
	m.mu.Unlock()
	return writeIfChanged(m.recordsPath(), saved)
}

func (m *Manager) removeFiles() error {
	return errors.Join(os.RemoveAll(m.recordsPath()), os.RemoveAll(m.statePath()))
}

func writeIfChanged(path string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	if err = os.MkdirAll(filepath.Dir(path), 0o700); err == nil {
		err = atomicfile.Write(path, bytes.NewReader(data), 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the fencing state: %w", err)
	}
	return nil
}
