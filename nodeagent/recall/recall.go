// Package recall stores pod checkpoints: copies of a pod and of the API objects that it needs, for a node that starts
// while the control plane is unreachable. A checkpoint is in the pod's directory and is deleted with it.
//
// Writes are not synced to disk. A file that a power failure has corrupted counts as missing, and its pod waits for the
// control plane.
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

// Checkpoint is the set of saved objects of one pod. Its value is the pod's directory.
type Checkpoint string

// ObjectKey identifies an object in a Checkpoint.
type ObjectKey struct{ Kind, Name string }

func (c Checkpoint) dir() string { return filepath.Join(string(c), "recall") }

// path hashes the object's name, which may be too long for a file name.
func (c Checkpoint) path(key ObjectKey) string {
	sum := sha256.Sum256([]byte(key.Name))
	return filepath.Join(c.dir(), key.Kind+"-"+hex.EncodeToString(sum[:12])+".json")
}

// Save writes v as JSON that only root can read, unless the file is up to date. It does nothing if the pod's directory
// no longer exists.
func (c Checkpoint) Save(key ObjectKey, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if existing, err := os.ReadFile(c.path(key)); err == nil && bytes.Equal(existing, b) {
		return nil
	}
	if err := os.Mkdir(c.dir(), 0o700); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	f, err := os.CreateTemp(c.dir(), key.Kind+"-new")
	if err == nil {
		defer os.Remove(f.Name())
		_, err = f.Write(b)
		err = errors.Join(err, f.Close())
	}
	if err == nil {
		err = os.Rename(f.Name(), c.path(key))
	}
	if err != nil { // Do not leave an outdated copy.
		return errors.Join(err, c.Drop(key))
	}
	return nil
}

// Get reads a saved object into v and reports whether it succeeded.
func (c Checkpoint) Get(key ObjectKey, v any) bool {
	b, err := os.ReadFile(c.path(key))
	return err == nil && json.Unmarshal(b, v) == nil
}

// Drop deletes a saved object. A missing object is not an error.
func (c Checkpoint) Drop(key ObjectKey) error {
	if err := os.Remove(c.path(key)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// DropAll deletes all objects whose kind matches a filepath.Match pattern.
func (c Checkpoint) DropAll(kinds string) error {
	entries, _ := os.ReadDir(c.dir()) // The directory may not exist.
	var errs []error
	for _, e := range entries {
		if ok, _ := filepath.Match(kinds+"-*", e.Name()); ok {
			errs = append(errs, os.Remove(filepath.Join(c.dir(), e.Name())))
		}
	}
	return errors.Join(errs...)
}
