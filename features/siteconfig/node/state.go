package node

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	fileName = "site-settings.json"
	format   = 1
)

// state is the content of the file. Its maps, lists and trial are never modified.
type state struct {
	Format int `json:"format"`
	// Good has the values with which noded has served, except for the keys in Written.
	Good nodesettings.Resolved `json:"good"`
	// Written has the keys of noded.yaml. The site's values for them have had no effect, and so no trial.
	Written []string `json:"written,omitempty"`
	// Trial takes the place of Good until noded has served with it, or has failed to.
	Trial    *trial    `json:"trial,omitempty"`
	Failures []failure `json:"failures,omitempty"`
}

// trial has values with which noded has not served yet.
type trial struct {
	nodesettings.Resolved
	// Wanted has the site's values, from which the trial may differ in keys that were refused.
	Wanted nodesettings.Values `json:"wanted,omitempty"`
	// Starts counts the starts with these values that have not ended in an orderly stop.
	Starts int `json:"starts,omitempty"`
	// Error is the one with which the last of them has ended, if it could be saved.
	Error string `json:"error,omitempty"`
}

// failure is a change that was taken back. It is not tried again while the site has these values for all of its keys.
type failure struct {
	nodesettings.Refusal
	Values nodesettings.Values `json:"values,omitempty"`
}

func (f failure) holdsFor(wanted nodesettings.Values) bool {
	return !slices.ContainsFunc(f.Keys, func(key string) bool { return !bytes.Equal(f.Values[key], wanted[key]) })
}

// next returns the values for the next start.
func (s state) next() nodesettings.Resolved {
	if s.Trial != nil {
		return s.Trial.Resolved
	}
	return s.Good
}

// withWritten returns s for a noded.yaml with these keys. A value that the file no longer hides goes on trial.
func (s state) withWritten(written []string) state {
	untried := common(without(s.Written, written), slices.Collect(maps.Keys(s.Good.Values)))
	if len(untried) > 0 && s.Trial == nil {
		s.Trial = &trial{Resolved: s.Good, Wanted: s.Good.Values}
	}
	s.Good, s.Written = s.Good.With(nodesettings.Resolved{}, untried), written
	return s
}

// withFailure returns s with a refusal of values of its trial.
func (s state) withFailure(r nodesettings.Refusal) state {
	values := nodesettings.Resolved{}.With(nodesettings.Resolved{Values: s.Trial.Wanted}, r.Keys).Values
	s.Failures = append(slices.Clone(s.Failures), failure{Refusal: r, Values: values})
	return s
}

// takenBack returns s without its trial, which has failed.
func (s state) takenBack(reason string) state {
	if keys := s.Good.Values.Changed(s.Trial.Values); len(keys) > 0 {
		s = s.withFailure(refusal(keys, reason))
	}
	s.Trial = nil
	return s
}

// confirmed returns s after its trial has succeeded.
func (s state) confirmed() state {
	s.Good, s.Trial = s.next(), nil
	return s
}

// readState returns an empty state if the file does not exist, and with an error.
func readState(stateDir string) (s state, err error) {
	path := filepath.Join(stateDir, fileName)
	data, err := inputlimit.File.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return s, fmt.Errorf("cannot read the site's settings: %w", err)
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return state{}, fmt.Errorf("cannot read the site's settings in %s: %w", path, err)
	}
	if s.Format != format {
		return state{}, fmt.Errorf("cannot read the site's settings in %s: it has the format %d, and this release knows %d", path, s.Format, format)
	}
	return s, nil
}

// write changes the file only if it has another state. A node of a site without settings has no file.
func (s state) write(stateDir string) error {
	s.Format = format
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	path := filepath.Join(stateDir, fileName)
	saved, err := os.ReadFile(path)
	isEmpty := len(s.Good.Values) == 0 && s.Trial == nil && len(s.Failures) == 0
	if bytes.Equal(saved, data) || isEmpty && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := atomicfile.Write(path, bytes.NewReader(data), 0o600); err != nil {
		return fmt.Errorf("cannot save the site's settings for the next start: %w", err)
	}
	return nil
}
