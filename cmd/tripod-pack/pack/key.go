package pack

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// A secret key file has one line: secretKeyPrefix, followed by the secret in hex.
const (
	secretKeyPrefix = "TRIPOD-SECRET-KEY-1 "
	secretKeySize   = 32
	// openPGPUserID is the OpenPGP user ID of every key. Keys are distinguished by their fingerprints.
	openPGPUserID = "Tripod bundles"
)

// MakeKey writes a new secret key to file, and its public key to file.gpg. It fails if either exists.
func MakeKey(file string) (apt.Key, error) {
	for _, name := range []string{file, file + ".gpg"} {
		if _, err := os.Lstat(name); err == nil {
			return apt.Key{}, fmt.Errorf("%s already exists, and a key is never overwritten: specify another file", name)
		}
	}
	secret := make([]byte, secretKeySize)
	_, _ = rand.Read(secret) // it never fails
	key, err := apt.NewKey(openPGPUserID, secret)
	if err != nil {
		return key, err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return key, err
	}
	_, err = fmt.Fprintf(f, "%s%x\n", secretKeyPrefix, secret)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = WritePublic(key, file+".gpg")
	}
	if err != nil {
		_ = os.Remove(file) // safe, because the key has never been used
	}
	return key, err
}

// ReadKey reads what MakeKey wrote.
func ReadKey(file string) (apt.Key, error) {
	b, err := inputlimit.File.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return apt.Key{}, fmt.Errorf("%w: create a key with `tripod-pack key FILE`", err)
	}
	if err != nil {
		return apt.Key{}, err
	}
	text, marked := strings.CutPrefix(strings.TrimSpace(string(textfile.Normalize(b))), secretKeyPrefix)
	secret, err := hex.DecodeString(text)
	if !marked || err != nil || len(secret) != secretKeySize {
		return apt.Key{}, fmt.Errorf("%s is not a valid secret key: specify the file that `tripod-pack key FILE` created, not FILE.gpg", file)
	}
	return apt.NewKey(openPGPUserID, secret)
}

// WritePublic writes the keyring that verifies what key signs.
func WritePublic(key apt.Key, file string) error {
	if old, _ := inputlimit.File.ReadFile(file); isSecretKeyFile(archive.Bytes(old)) {
		return fmt.Errorf("%s is a secret key, which is never overwritten: name another file", file)
	}
	public, err := key.Public()
	if err != nil {
		return err
	}
	return atomicfile.Write(file, bytes.NewReader(public), 0o644)
}

func isSecretKeyFile(f archive.File) bool {
	head := make([]byte, len(secretKeyPrefix))
	_, _ = f.ReadAt(head, 0) // a shorter file fails the comparison
	return string(head) == secretKeyPrefix
}
