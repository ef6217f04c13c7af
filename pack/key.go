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

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/supply/apt"
	"github.com/tripod-cluster/tripod/supply/archive"
)

// The file of a secret key is one line: the mark, and the secret in hex.
const (
	secretMark = "TRIPOD-SECRET-KEY-1 "
	secretSize = 32
	// keyName is how gpg calls each of these keys. The fingerprint tells them apart.
	keyName = "Tripod bundles"
)

// MakeKey writes a new secret key to file, and the public one to file.gpg. Neither may be there.
func MakeKey(file string) (apt.Key, error) {
	for _, name := range []string{file, file + ".gpg"} {
		if _, err := os.Lstat(name); err == nil {
			return apt.Key{}, fmt.Errorf("%s is there already, and a key is never overwritten: name another file", name)
		}
	}
	secret := make([]byte, secretSize)
	_, _ = rand.Read(secret) // it never fails
	key, err := apt.NewKey(keyName, secret)
	if err != nil {
		return key, err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return key, err
	}
	_, err = fmt.Fprintf(f, "%s%x\n", secretMark, secret)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = WritePublic(key, file+".gpg")
	}
	if err != nil {
		_ = os.Remove(file) // nobody has seen this key
	}
	return key, err
}

// ReadKey reads what MakeKey wrote.
func ReadKey(file string) (apt.Key, error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return apt.Key{}, fmt.Errorf("%w: `tripod-pack key FILE` makes one", err)
	}
	if err != nil {
		return apt.Key{}, err
	}
	text, marked := strings.CutPrefix(strings.TrimSpace(string(b)), secretMark)
	secret, err := hex.DecodeString(text)
	if !marked || err != nil || len(secret) != secretSize {
		return apt.Key{}, fmt.Errorf("%s is no secret key, or a damaged one: name the file that `tripod-pack key FILE` made, not FILE.gpg", file)
	}
	return apt.NewKey(keyName, secret)
}

// WritePublic writes the keyring that verifies what key signs.
func WritePublic(key apt.Key, file string) error {
	if old, _ := os.ReadFile(file); isSecret(archive.Bytes(old)) {
		return fmt.Errorf("%s is a secret key, which is never overwritten: name another file", file)
	}
	public, err := key.Public()
	if err != nil {
		return err
	}
	return atomicfile.Write(file, bytes.NewReader(public), 0o644)
}

func isSecret(f archive.File) bool {
	head := make([]byte, len(secretMark))
	_, _ = f.ReadAt(head, 0) // a shorter one is none
	return string(head) == secretMark
}
