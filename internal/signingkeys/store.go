// Package signingkeys manages the public keys with which a peer verifies what is added to the supply.
//
// The keys are files that only root can change. They are not in the cluster's store, so that neither the daemon nor a
// restored snapshot can make a key trusted.
package signingkeys

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/apt"
)

const (
	packagedKeyring = "/usr/share/keyrings/tripod-archive-keyring.gpg"
	siteDir         = "/etc/controld/keyrings"
	// revokedDir has an empty file, named by its fingerprint, for each key that is not trusted wherever it is found.
	revokedDir = siteDir + "/revoked"
)

var scopeDirs = map[supply.KeyScope]string{supply.ApplicationScope: siteDir, supply.SystemScope: siteDir + "/system", supply.TripodScope: siteDir + "/tripod"}

// Store is the set of key files of one host.
type Store struct {
	Root string // file system root; empty except in tests
}

// Key is a trusted key.
type Key struct {
	supply.Signer
	File    string      `json:"file"`
	Keyring apt.Keyring `json:"-"`
}

// List returns the trusted keys, sorted from the widest scope to the narrowest. The error names the files that could
// not be read; the other files' keys are returned with it.
func (s Store) List() (keys []Key, err error) {
	revoked, err := os.ReadDir(s.Root + revokedDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the revoked keys: %w", err)
	}
	skip := map[string]bool{}
	for _, e := range revoked {
		skip[e.Name()] = true
	}
	all, err := s.readAll()
	for _, key := range all {
		if !skip[key.Fingerprint] {
			keys, skip[key.Fingerprint] = append(keys, key), true
		}
	}
	return keys, err
}

// readAll is like List, but includes revoked keys and every copy of a key.
func (s Store) readAll() (keys []Key, err error) {
	var errs []error
	for _, source := range []struct {
		path  string
		scope supply.KeyScope
	}{
		{scopeDirs[supply.TripodScope], supply.TripodScope},
		{packagedKeyring, supply.TripodScope},
		{scopeDirs[supply.SystemScope], supply.SystemScope},
		{"/usr/share/keyrings/debian-archive-keyring.gpg", supply.SystemScope},
		{"/usr/share/keyrings/ubuntu-archive-keyring.gpg", supply.SystemScope},
		{siteDir, supply.ApplicationScope},
		{"/etc/apt/trusted.gpg.d", supply.ApplicationScope},
	} {
		for _, file := range keyFiles(s.Root + source.path) {
			found, err := readKeys(file, source.scope)
			if !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
			keys = append(keys, found...)
		}
	}
	return keys, errors.Join(errs...)
}

// keyFiles returns the key files in a directory, or path itself if it is not a readable directory.
func keyFiles(path string) (files []string) {
	entries, err := os.ReadDir(path)
	if err != nil {
		return []string{path}
	}
	for _, e := range entries {
		if slices.Contains([]string{".gpg", ".asc", ".pgp"}, strings.ToLower(filepath.Ext(e.Name()))) {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	return files
}

func readKeys(file string, scope supply.KeyScope) (keys []Key, err error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var keyring apt.Keyring
	if err := keyring.Add([]byte(strings.TrimPrefix(string(content), "\ufeff"))); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for _, k := range keyring.PublicKeys() {
		name := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)), "."+k.Fingerprint)
		keys = append(keys, Key{supply.Signer{Name: name, Fingerprint: k.Fingerprint, Scope: scope}, file, k.Keyring})
	}
	return keys, nil
}
