package siteconfig

import (
	"errors"
	"fmt"
	"maps"

	"github.com/tripod-cluster/tripod/api/peer"
)

// Effective is the configuration with which a peer would start now.
type Effective struct {
	// Config names the operator's own files where they equal the site's, and otherwise the installed copies.
	Config peer.Config
	Lines  Lines
	Resolution
	// Shared is set if the site has a Record. Without one, the peer runs with its file.
	Shared bool
	// Failure is the last change that was taken back, if no other has followed.
	Failure *Failure
	// StateErr says why the peer's copy of the site's settings could not be read. Only the file counts then.
	StateErr error
}

// Load combines a controld.yaml with the peer's copy of the site's settings. It writes nothing.
func Load(path string) (Effective, error) {
	file, err := ReadHostFile(path)
	e := Effective{Config: file.Config}
	if err != nil {
		return e, err
	}
	var state State
	id, err := peer.ReadIdentity(file.Config.StateDir)
	switch {
	case err == nil && !id.Alone:
		state, e.StateErr = ReadState(file.Config.StateDir)
	case err != nil && !errors.Is(err, peer.NoIdentity):
		e.StateErr = err
	}
	e.Lines, e.Shared = file.Lines(), state.Record != nil
	e.Resolution = state.Resolve(id.ID, e.Lines)
	if !e.Shared {
		return e, nil
	}
	e.Failure = state.Record.Failure
	withOwnPaths := maps.Clone(e.Wanted)
	for key, setting := range e.Wanted {
		if line, isWritten := e.Lines[key]; isWritten && line.Setting.Equal(setting) {
			withOwnPaths[key] = line.Written
		}
	}
	if e.Config.SiteConfig, err = withOwnPaths.ValuesIn(InstallDir(file.Config.StateDir)); err != nil {
		return e, fmt.Errorf("%s: %w", statePath(file.Config.StateDir), err)
	}
	if err := e.Config.Validate(); err != nil {
		return e, fmt.Errorf("%s, with the site's values for the other keys: %w", path, err)
	}
	return e, nil
}

// Origin says in a phrase why a key has its value. It is empty for a default that nothing contradicts.
func (e Effective) Origin(key string) string {
	line, isWritten := e.Lines[key]
	_, isEdited := e.Edits[key]
	switch value := e.Wanted.Get(key); {
	case !e.Shared:
		return ""
	case isEdited && line.Setting.Equal(value):
		return "edited in this file; the site does not have it yet"
	case isWritten && line.Err == nil && !line.Setting.Equal(value):
		return fmt.Sprintf("the site's value; this file's %s does not apply", line.Written)
	case !isDefault(key, value):
		return "the site's value"
	}
	return ""
}
