package signingkeys

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/supply"
)

// Add trusts the keys of a file with the given scope, even if they were revoked, and returns them.
func (s Store) Add(file string, scope supply.KeyScope) ([]Key, error) {
	if scopeDirs[scope] == "" {
		return nil, fmt.Errorf("unknown scope %q: use application, system or tripod", scope)
	}
	keys, err := readKeys(file, scope)
	if len(keys) == 0 {
		return nil, fmt.Errorf("%w: name a public key, such as the FILE.gpg of `tripod-pack key FILE`", cmp.Or(err, errors.New(file+" contains no key")))
	}
	for _, key := range keys {
		if err := s.checkNoWiderCopy(key); err != nil {
			return nil, err
		}
	}
	for i := range keys {
		keys[i].File = filepath.Join(s.Root+scopeDirs[scope], keys[i].Name+managedSuffix(keys[i]))
		if err := s.install(keys[i]); err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// managedSuffix ends the names of the files that Add writes.
func managedSuffix(key Key) string { return "." + key.Fingerprint + ".gpg" }

// checkNoWiderCopy fails if a file that Add does not manage would override the key's scope.
func (s Store) checkNoWiderCopy(key Key) error {
	all, _ := s.readAll() // an unreadable file gives no key a scope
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
func (s Store) Revoke(nameOrFingerprint string) (Key, error) {
	key, err := s.find(nameOrFingerprint)
	if err != nil {
		return key, err
	}
	return key, s.writeFile(filepath.Join(s.Root+revokedDir, key.Fingerprint), nil)
}

// Replace trusts the keys of a file with the scope of an existing key, and then revokes that key.
func (s Store) Replace(nameOrFingerprint, file string) (old Key, added []Key, err error) {
	if old, err = s.find(nameOrFingerprint); err != nil {
		return old, nil, err
	}
	keys, _ := readKeys(file, old.Scope) // Add reports the error
	if slices.ContainsFunc(keys, func(k Key) bool { return k.Fingerprint == old.Fingerprint }) {
		return old, nil, fmt.Errorf("%s contains the key that it should replace: name the new key's file", file)
	}
	if added, err = s.Add(file, old.Scope); err == nil {
		_, err = s.Revoke(old.Fingerprint)
	}
	return old, added, err
}

func (s Store) find(nameOrFingerprint string) (Key, error) {
	keys, err := s.List()
	keys = slices.DeleteFunc(keys, func(k Key) bool {
		return k.Name != nameOrFingerprint && !strings.EqualFold(k.Fingerprint, strings.ReplaceAll(nameOrFingerprint, " ", ""))
	})
	if len(keys) != 1 {
		return Key{}, errors.Join(err, fmt.Errorf("%q matches %d trusted keys: use a fingerprint from `controld supply keys`", nameOrFingerprint, len(keys)))
	}
	return keys[0], nil
}

// writeFile writes a file that the daemon can read, whatever root's umask is.
func (s Store) writeFile(path string, content []byte) error {
	for _, dir := range []string{s.Root + siteDir, filepath.Dir(path)} {
		if err := cmp.Or(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)); err != nil {
			return err
		}
	}
	return atomicfile.Write(path, bytes.NewReader(content), 0o644)
}
