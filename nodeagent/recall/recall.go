// Package recall keeps beside a pod's volumes what the API said of the pod and of what it needs, for a node that starts
// while no peer answers. It goes with the pod's directory.
//
// Nothing waits for the disk: what a power cut has spoilt was never kept, and its pod waits for a peer.
package recall

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Shelf is what is kept for one pod: the directory of its files.
type Shelf string

// Thing names something on a Shelf.
type Thing struct{ Kind, Name string }

func (s Shelf) dir() string { return filepath.Join(string(s), "recall") }

// path has the name as a hash: one of the API may be longer than one of a file.
func (s Shelf) path(t Thing) string {
	sum := sha256.Sum256([]byte(t.Name))
	return filepath.Join(s.dir(), t.Kind+"-"+hex.EncodeToString(sum[:12])+".json")
}

// Keep puts v on the shelf, for root alone, unless it is there. Of a pod whose directory is gone nothing is kept.
func (s Shelf) Keep(t Thing, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if was, err := os.ReadFile(s.path(t)); err == nil && bytes.Equal(was, b) {
		return nil
	}
	if err := os.Mkdir(s.dir(), 0o700); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	f, err := os.CreateTemp(s.dir(), t.Kind+"-new")
	if err == nil {
		defer os.Remove(f.Name())
		_, err = f.Write(b)
		err = errors.Join(err, f.Close())
	}
	if err == nil {
		err = os.Rename(f.Name(), s.path(t))
	}
	if err != nil { // what is there is out of date
		return errors.Join(err, s.Drop(t))
	}
	return nil
}

// Get reads what was kept into v, and says whether there was something.
func (s Shelf) Get(t Thing, v any) bool {
	b, err := os.ReadFile(s.path(t))
	return err == nil && json.Unmarshal(b, v) == nil
}

// Drop takes something off the shelf, if it is there.
func (s Shelf) Drop(t Thing) error {
	if err := os.Remove(s.path(t)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// DropAll takes everything off whose kind matches a pattern of filepath.Match.
func (s Shelf) DropAll(kinds string) error {
	entries, _ := os.ReadDir(s.dir()) // there may be none
	var errs []error
	for _, e := range entries {
		if ok, _ := filepath.Match(kinds+"-*", e.Name()); ok {
			errs = append(errs, os.Remove(filepath.Join(s.dir(), e.Name())))
		}
	}
	return errors.Join(errs...)
}
