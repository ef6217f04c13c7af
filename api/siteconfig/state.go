package siteconfig

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/internal/host/statefile"
)

// Dir returns the directory with a peer's copy of the settings. It holds secrets.
func Dir(stateDir string) string { return filepath.Join(stateDir, "site") }

// InstallDir returns the root below which a peer installs the files of the settings.
func InstallDir(stateDir string) string { return filepath.Join(Dir(stateDir), "files") }

func statePath(stateDir string) string { return filepath.Join(Dir(stateDir), "settings.json") }

// State is what a peer keeps on its disk, so that it starts without a quorum.
type State struct {
	Format int `json:"format"`
	// Record is nil until the site has one.
	Record *Record `json:"record,omitempty"`
	// Baseline counts until the Record has one for this peer. A join sets it, so that a copied file is no edit.
	Baseline Baseline `json:"baseline"`
	Attempt  Attempt  `json:"attempt,omitzero"`
}

// Attempt follows the starts with settings on trial, until the peer serves.
type Attempt struct {
	// Digest is Settings.RestartDigest.
	Digest string `json:"digest"`
	// Running is set while a process tries the settings, and Crashes counts those that never cleared it.
	Running bool `json:"running,omitempty"`
	Crashes int  `json:"crashes,omitempty"`
	// Failure is set once the cause is known.
	Failure string `json:"failure,omitempty"`
}

// maxCrashes allows for one power cut during a trial.
const maxCrashes = 2

// AtStart returns the Attempt as a new process sees it.
func (a Attempt) AtStart() Attempt {
	if a.Running {
		a.Running = false
		a.Crashes++
	}
	return a
}

// ReadState returns the zero State if the peer has none.
func ReadState(stateDir string) (State, error) {
	state, err := statefile.Read[State](statePath(stateDir))
	if err != nil {
		return State{}, err
	}
	if err := CheckFormat(state.Format); err != nil {
		return State{}, fmt.Errorf("%s: %w", statePath(stateDir), err)
	}
	return state, nil
}

// WriteState replaces a peer's State durably.
func WriteState(stateDir string, state State) error {
	if err := os.MkdirAll(Dir(stateDir), 0o700); err != nil {
		return err
	}
	state.Format = Format
	return statefile.Write(statePath(stateDir), state)
}

// BaselineOf returns the baseline of the peer with the given ID and file. The State must have a Record.
//
// A host without any baseline has restored the site. The lines that were written for the restore are edits, such as a
// backup directory on the new host. Lines that an old peer had are not, because its file may have been put back.
func (s State) BaselineOf(id string, lines Lines) Baseline {
	if p, known := s.Record.Peers[id]; known {
		return p.Baseline
	}
	if s.Baseline != nil {
		return s.Baseline
	}
	baseline := Baseline{}
	for _, p := range s.Record.Peers {
		edited := lines.EditedSince(p.Baseline)
		isKnown := func(key string, _ Line) bool {
			_, isEdited := edited[key]
			return !isEdited && p.Undecided[key].Value == nil // The site has no value for an undecided key.
		}
		maps.Copy(baseline, lines.where(isKnown).Baseline())
	}
	return baseline
}

// Resolution is what a peer's State and its file add up to.
type Resolution struct {
	// Stored are the site's values for this peer, or those of its file while there is no Record.
	Stored Settings
	// Edits are the lines that the site has yet to take.
	Edits Lines
	// Wanted is what the peer starts with: Stored with the Edits, but without the values of a failed Trial.
	Wanted Settings
	// Trial has no keys unless there are new values to take back if the peer does not serve.
	Trial Trial
}

// Trial describes values with which the peers have not served yet.
type Trial struct {
	Keys []string
	// OwnEdits is set if the values are edits in this peer's file, and not the site's.
	OwnEdits bool
	// Digest identifies the values in an Attempt.
	Digest string
	// Failure says why this peer did not serve with them. It is empty until that has happened.
	Failure string
}

// Resolve combines the State with the file of the peer that has the given ID.
func (s State) Resolve(id string, lines Lines) Resolution {
	if s.Record == nil {
		own := Settings(nil).With(lines.Settings())
		return Resolution{Stored: own, Wanted: own}
	}
	r, baseline := Resolution{Stored: s.Record.SettingsOf(id)}, s.BaselineOf(id, lines)
	r.Edits = lines.EditedSince(baseline).withoutRenewals(baseline, r.Stored)
	r.Wanted = r.Stored.With(r.Edits.Settings())
	previous := s.Record.Previous
	if edited := r.Stored.NeedRestart(r.Wanted); len(edited) > 0 {
		previous, r.Trial.OwnEdits = r.Stored.Only(edited...), true
		maps.Copy(previous, s.Record.Previous) // The fallback must have no value that is on trial, because it gets none.
	}
	fallback := r.Wanted.With(previous)
	if r.Trial.Keys = r.Wanted.NeedRestart(fallback); len(r.Trial.Keys) == 0 {
		return r
	}
	r.Trial.Digest = r.Wanted.RestartDigest()
	if a := s.Attempt; a.Digest == r.Trial.Digest && (a.Failure != "" || a.Crashes >= maxCrashes) {
		r.Wanted, r.Trial.Failure = fallback, a.Failure
		if a.Failure == "" {
			r.Trial.Failure = "controld ended twice before it served: `journalctl -u controld` there shows why"
		}
	}
	return r
}
