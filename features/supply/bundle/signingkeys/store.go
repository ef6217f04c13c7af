// Package signingkeys manages the public keys with which a peer verifies what is added to the supply.
//
// The keys are files that only root can change. They are not in the cluster's store, so that neither the daemon nor a
// restored snapshot can make a key trusted. Revocations are in both places.
package signingkeys

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

const (
	packagedKeyring = "/usr/share/keyrings/tripod-archive-keyring.gpg"
	siteDir         = "/etc/controld/keyrings"
	// revokedDir has a file, named by its fingerprint, for each key that is not trusted wherever it is found. The file
	// may hold the public key, which identifies the key's signatures after its other files are gone.
	revokedDir = siteDir + "/revoked"
	// reinstatedDir has an empty file, named by its fingerprint, for each key that this host trusts although the cluster
	// may list it as revoked.
	reinstatedDir = siteDir + "/reinstated"
)

var scopeDirs = map[supply.KeyScope]string{supply.ApplicationScope: siteDir, supply.SystemScope: siteDir + "/system", supply.TripodScope: siteDir + "/tripod"}

// Store is the set of key files of one host.
type Store struct {
	Root string // file system root; empty except in tests
	// RevokedInCluster has the fingerprints of the keys that any peer has revoked.
	RevokedInCluster []string
	// DryRun makes the methods that change keys only validate their arguments.
	DryRun bool
}

// Key is a trusted or revoked key.
type Key struct {
	supply.Signer
	File    string      `json:"file"`
	Revoked bool        `json:"revoked,omitempty"`
	Keyring apt.Keyring `json:"-"`
}

// List returns the trusted keys, sorted from the widest scope to the narrowest. The error names the files that could
// not be read; the other files' keys are returned with it.
func (s Store) List() ([]Key, error) {
	keys, err := s.ListWithRevoked()
	return slices.DeleteFunc(keys, func(k Key) bool { return k.Revoked }), err
}

// ListWithRevoked is like List, but includes revoked keys. One that no key file contains has the name "unknown" and no
// scope.
func (s Store) ListWithRevoked() ([]Key, error) { return s.list(readKeys) }

// keyReader returns the keys in a file.
type keyReader func(file string, scope supply.KeyScope) ([]Key, error)

func (s Store) list(read keyReader) (keys []Key, err error) {
	revoked, err := s.revokedFingerprints()
	if err != nil {
		return nil, err
	}
	all, err := s.readAll(read)
	for _, key := range all {
		if indexOf(keys, key.Fingerprint) < 0 {
			keys = append(keys, key)
		}
	}
	for _, fingerprint := range revoked {
		if i := indexOf(keys, fingerprint); i >= 0 {
			keys[i].Revoked = true
		} else if _, err := hex.DecodeString(fingerprint); err == nil { // skips temporary files
			key := Key{Signer: supply.Signer{Name: "unknown", Fingerprint: fingerprint}, File: filepath.Join(s.Root+revokedDir, fingerprint), Revoked: true}
			if saved, _ := read(key.File, ""); len(saved) > 0 { // the revocation holds whatever the file contains
				key.Keyring = saved[0].Keyring
			}
			keys = append(keys, key)
		}
	}
	return keys, err
}

func (s Store) revokedFingerprints() (revoked []string, err error) {
	files, err := os.ReadDir(s.Root + revokedDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the revoked keys: %w", err)
	}
	for _, file := range files {
		revoked = append(revoked, file.Name())
	}
	for _, fingerprint := range s.RevokedInCluster {
		if _, err := os.Lstat(filepath.Join(s.Root+reinstatedDir, fingerprint)); err != nil {
			revoked = append(revoked, fingerprint)
		}
	}
	return revoked, nil
}

func indexOf(keys []Key, fingerprint string) int {
	return slices.IndexFunc(keys, func(k Key) bool { return k.Fingerprint == fingerprint })
}

// readAll returns every copy of every key in the key files, and ignores revocations.
func (s Store) readAll(read keyReader) (keys []Key, err error) {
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
			found, err := read(file, source.scope)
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

// readKeys reads an installed key file. Only its first armored block counts, as in every release, so that an upgrade
// trusts no further key. If there are more blocks, it returns an error together with the keys.
func readKeys(file string, scope supply.KeyScope) ([]Key, error) {
	content, err := inputlimit.File.ReadFile(file)
	if err != nil {
		return nil, err
	}
	keys, err := parseKeys(file, scope, content)
	if err != nil {
		return nil, err
	}
	if len(splitArmor(content)) > 1 {
		return keys, fmt.Errorf("%s: only the first key block is trusted: put each block that you trust into its own file", file)
	}
	return keys, nil
}

func parseKeys(file string, scope supply.KeyScope, blocks ...[]byte) (keys []Key, err error) {
	var keyring apt.Keyring
	for _, block := range blocks {
		if err := keyring.Add(bytes.TrimPrefix(block, []byte("\ufeff"))); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	for _, k := range keyring.PublicKeys() {
		name := strings.TrimSuffix(strings.TrimSuffix(filepath.Base(file), filepath.Ext(file)), "."+k.Fingerprint)
		keys = append(keys, Key{Signer: supply.Signer{Name: name, Fingerprint: k.Fingerprint, Scope: scope}, File: file, Keyring: k.Keyring})
	}
	return keys, nil
}

// splitArmor returns each armored public key block of a file, because the OpenPGP parser stops after the first. It
// returns any other file whole.
func splitArmor(content []byte) [][]byte {
	const header = "-----BEGIN PGP PUBLIC KEY BLOCK-----"
	blocks := bytes.Split(textfile.NormalizeArmor(content), []byte(header))[1:]
	if len(blocks) == 0 {
		return [][]byte{content}
	}
	for i, block := range blocks {
		blocks[i] = append([]byte(header), block...)
	}
	return blocks
}
