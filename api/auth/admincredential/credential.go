// Package admincredential defines which admin certificates a hardened cluster accepts.
//
// An admin certificate has Group and a second group that names its series. The cluster accepts one series at a time, so
// starting a new series revokes all earlier admin certificates without relying on any clock.
package admincredential

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	// Group is bound to the ClusterRole cluster-admin.
	Group = "tripod:admins"
	// SeriesGroupPrefix begins the group that names a series.
	SeriesGroupPrefix = "tripod:admin-series:"
	// Prefix is the store prefix to watch for changes of Key.
	Prefix = "/tripod/admin/"
	// Key is the store key of the current Series. It does not exist before the first revocation.
	Key = Prefix + "series"
	// FileName is the name of a peer's copy of the current Series in its state directory.
	FileName = "admin-series.json"
)

// Series identifies the admin certificates that were issued between two revocations. The zero value is the first one.
type Series struct {
	// ID is random, so that an administrator cannot obtain a certificate of a future series through a CSR.
	ID string `json:"id,omitempty"`
}

func (s Series) group() string { return SeriesGroupPrefix + cmp.Or(s.ID, "initial") }

// Groups returns the groups of an admin certificate of this series.
func (s Series) Groups() []string { return []string{Group, s.group()} }

// Revokes reports whether groups are those of an administrator who does not belong to this series.
func (s Series) Revokes(groups []string) bool {
	return slices.Contains(groups, Group) && !slices.Contains(groups, s.group())
}

// Load reads a peer's copy. found is false until the peer has served the API of a hardened cluster.
func Load(stateDir string) (s Series, found bool, err error) {
	path := filepath.Join(stateDir, FileName)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, false, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil {
		return s, false, fmt.Errorf("read %s: %w: restart controld to rewrite it", path, err)
	}
	return s, true, nil
}

// Save writes a peer's copy, unless it is up to date.
func Save(stateDir string, s Series) error {
	if old, found, err := Load(stateDir); err == nil && found && old == s {
		return nil
	}
	b, err := json.Marshal(s)
	if err != nil {
		return fmt.Errorf("encode the admin certificate series: %w", err)
	}
	return atomicfile.Write(filepath.Join(stateDir, FileName), bytes.NewReader(append(b, '\n')), 0o600)
}
