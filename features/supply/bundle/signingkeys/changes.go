package signingkeys

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Add trusts the keys of a file with the given scope, and returns them. It fails if one of them is revoked.
func (s Store) Add(file string, scope supply.KeyScope) ([]Key, error) {
	return s.add(file, scope, false)
}

// Reinstate is like Add, but undoes the revocations of the file's keys on this host.
func (s Store) Reinstate(file string, scope supply.KeyScope) ([]Key, error) {
	return s.add(file, scope, true)
}

func (s Store) add(file string, scope supply.KeyScope, undoRevocation bool) ([]Key, error) {
	if scopeDirs[scope] == "" {
		return nil, fmt.Errorf("unknown scope %q: use application, system or tripod", scope)
	}
	keys, err := readPublicKeys(file, scope)
	if err != nil {
		return nil, err
	}
	revoked, err := s.revokedFingerprints()
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if slices.Contains(revoked, key.Fingerprint) && !undoRevocation {
			return nil, fmt.Errorf("the key %s in %s is revoked on this peer: use the publisher's new key; only if you are sure that this one was not stolen, add it with `controld supply keys add --undo-revocation`", key.Fingerprint, file)
		}
		if err := s.checkNoWiderCopy(key); err != nil {
			return nil, err
		}
	}
	if s.DryRun {
		return keys, nil
	}
	for i := range keys {
		keys[i].File = filepath.Join(s.Root+scopeDirs[scope], keys[i].Name+managedSuffix(keys[i]))
		if err := s.install(keys[i]); err != nil {
			return nil, err
		}
		if undoRevocation {
			if err := s.writeFile(filepath.Join(s.Root+reinstatedDir, keys[i].Fingerprint), nil); err != nil {
				return nil, err
			}
		}
	}
	return keys, nil
}

// readPublicKeys reads a file that the operator named. It fails if the file has no key, or a private one.
func readPublicKeys(file string, scope supply.KeyScope) ([]Key, error) {
	withHint := func(err error) error {
		return fmt.Errorf("%w: name a public key, such as the FILE.gpg of `tripod-pack key FILE`", err)
	}
	content, err := inputlimit.File.ReadFile(file)
	if err != nil {
		return nil, withHint(err)
	}
	keys, err := parseKeys(file, scope, splitArmor(content)...)
	if err != nil {
		return nil, withHint(err)
	}
	if len(keys) == 0 {
		return nil, withHint(errors.New(file + " contains no key"))
	}
	if slices.ContainsFunc(keys, func(k Key) bool { return k.Keyring.HasPrivateKey() }) {
		return nil, fmt.Errorf("%s contains a private key, which should not be kept on a peer: add the public key from `gpg --export` instead", file)
	}
	return keys, nil
}

// managedSuffix ends the names of the files that Add writes.
func managedSuffix(key Key) string { return "." + key.Fingerprint + ".gpg" }

// checkNoWiderCopy fails if a file that Add does not manage would override the key's scope.
func (s Store) checkNoWiderCopy(key Key) error {
	all, _ := s.readAll(readKeys) // an unreadable file gives no key a scope
	for _, other := range all {
		if other.Fingerprint == key.Fingerprint && !key.Scope.Includes(other.Scope) && !strings.HasSuffix(other.File, managedSuffix(key)) {
			return fmt.Errorf("%s gives the key %s the scope %s: pass that scope, or remove the file", other.File, key.Fingerprint, other.Scope)
		}
	}
	return nil
}

// install writes the key's file. It then deletes the key's earlier files, and its revocation last.
func (s Store) install(key Key) error {
	content, err := key.Keyring.Export()
	if err != nil {
		return err
	}
	if err := s.writeFile(key.File, content); err != nil {
		return err
	}
	for _, dir := range scopeDirs {
		for _, file := range keyFiles(s.Root + dir) {
			if file != key.File && strings.HasSuffix(file, managedSuffix(key)) {
				if err := os.Remove(file); err != nil {
					return err
				}
			}
		}
	}
	if err := os.Remove(filepath.Join(s.Root+revokedDir, key.Fingerprint)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Revoke stops trusting the key with the given name or fingerprint, whichever files contain it, and returns it.
// It can be repeated.
func (s Store) Revoke(nameOrFingerprint string) (Key, error) {
	key, err := s.find(nameOrFingerprint)
	if err != nil || key.Revoked || s.DryRun {
		return key, err
	}
	if err := os.RemoveAll(filepath.Join(s.Root+reinstatedDir, key.Fingerprint)); err != nil {
		return key, err
	}
	public, _ := key.Keyring.Export() // an empty file revokes the key too
	return key, s.writeFile(filepath.Join(s.Root+revokedDir, key.Fingerprint), public)
}

// Replace trusts the keys of a file with the scope of an existing key, and then revokes that key. It can be repeated.
func (s Store) Replace(nameOrFingerprint, file string) (old Key, added []Key, err error) {
	keys, err := readPublicKeys(file, "")
	if err != nil {
		return old, nil, err
	}
	trusted, _ := s.List() // find reports the error
	successors := slices.DeleteFunc(trusted, func(k Key) bool { return indexOf(keys, k.Fingerprint) < 0 })
	if len(successors) == len(keys) { // An earlier run may have added them, possibly under the old key's name.
		if old, err = s.find(nameOrFingerprint, successors...); err == nil && old.Revoked {
			return old, successors, nil
		}
	}
	if old, err = s.find(nameOrFingerprint); err != nil {
		return old, nil, err
	}
	if indexOf(keys, old.Fingerprint) >= 0 {
		return old, nil, fmt.Errorf("%s contains the key that it should replace: name the new key's file", file)
	}
	if old.Scope == "" {
		return old, nil, fmt.Errorf("the key %s is already revoked, and its scope is unknown: add the new key with `controld supply keys add --scope`", old.Fingerprint)
	}
	if added, err = s.Add(file, old.Scope); err == nil {
		_, err = s.Revoke(old.Fingerprint)
	}
	return old, added, err
}

// find returns the only trusted key that matches. If none does, it returns the matching revoked key of the narrowest
// scope. It ignores the cluster's revocations, so that a command selects the same key when it is repeated on another peer.
func (s Store) find(nameOrFingerprint string, except ...Key) (Key, error) {
	keys, err := Store{Root: s.Root}.ListWithRevoked()
	keys = slices.DeleteFunc(keys, func(k Key) bool {
		return indexOf(except, k.Fingerprint) >= 0 || k.Name != nameOrFingerprint && !strings.EqualFold(k.Fingerprint, strings.ReplaceAll(nameOrFingerprint, " ", ""))
	})
	trusted := slices.DeleteFunc(slices.Clone(keys), func(k Key) bool { return k.Revoked })
	switch {
	case len(trusted) == 1:
		return trusted[0], nil
	case len(trusted) == 0 && len(keys) > 0:
		return keys[len(keys)-1], nil
	}
	return Key{}, errors.Join(err, fmt.Errorf("%q matches %d trusted keys: use a fingerprint from `controld supply keys`", nameOrFingerprint, len(trusted)))
}

// writeFile writes a file that the daemon can read, whatever root's umask is.
func (s Store) writeFile(path string, content []byte) error {
	for _, dir := range []string{s.Root + siteDir, filepath.Dir(path)} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if err := os.Chmod(dir, 0o755); err != nil {
			return err
		}
	}
	return atomicfile.Write(path, bytes.NewReader(content), 0o644)
}
