package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// ArchivedState is Raft state that was replaced by a restore, a recovery or another cluster. It may be the only copy of
// the last writes, so this package never deletes it.
type ArchivedState struct {
	Path  string
	Bytes int64
	Since time.Time
}

// ListArchivedStates lists the replaced states in a Raft directory, newest first. It is safe to call while the peer
// runs.
func ListArchivedStates(dir string) ([]ArchivedState, error) {
	found, err := filepath.Glob(filepath.Join(dir, asidePrefix+"*"))
	if err != nil {
		return nil, fmt.Errorf("list the replaced states in %s: %w", dir, err)
	}
	var out []ArchivedState
	for _, p := range found {
		a := ArchivedState{Path: p}
		info, err := os.Stat(p)
		if err == nil {
			a.Since = info.ModTime()
			a.Bytes, err = dirSize(p)
		}
		if errors.Is(err, fs.ErrNotExist) {
			continue // An operator is deleting it.
		}
		if err != nil {
			return nil, fmt.Errorf("inspect the replaced state %s: %w", p, err)
		}
		out = append(out, a)
	}
	slices.SortFunc(out, func(a, b ArchivedState) int { return cmp.Or(b.Since.Compare(a.Since), cmp.Compare(a.Path, b.Path)) })
	return out, nil
}

// dirSize returns the total size of the files below dir, in bytes.
func dirSize(dir string) (n int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			n += info.Size()
		}
		return err
	})
	return n, err
}

// unusedArchiveName returns an unused name in dir for the archived state of cluster old.
func unusedArchiveName(dir string, old uint64) string {
	name := asidePrefix + "unknown"
	if old != 0 {
		name = fmt.Sprintf("%s%016x", asidePrefix, old)
	}
	free := name
	for i := 2; exists(filepath.Join(dir, free)); i++ {
		free = fmt.Sprintf("%s.%d", name, i)
	}
	return free
}

// removeEmptyArchive removes an archive that contains only the empty log directory, which is created whenever a Raft
// directory is opened. It never removes data.
func removeEmptyArchive(archive string) error {
	ents, err := os.ReadDir(archive)
	if err != nil || len(ents) != 1 || ents[0].Name() != walDir {
		return err
	}
	wal := filepath.Join(archive, walDir)
	if ents, err := os.ReadDir(wal); err != nil || len(ents) > 0 {
		return err
	}
	return errors.Join(os.Remove(wal), os.Remove(archive))
}
