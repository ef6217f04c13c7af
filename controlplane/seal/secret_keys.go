package seal

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"
)

// An encrypted value is valuePrefix, the key's name, a colon, a random nonce and the AES-256-GCM ciphertext, with the
// store key as additional data. That is the format of Kubernetes' aesgcm provider.
const (
	valuePrefix = "k8s:enc:aesgcm:v1:"
	// A key's name is keyNamePrefix and a random ID in hex. A counter would repeat names after a restore.
	keyNamePrefix = "tripod-"
	keyIDBytes    = 8
	keyNameEnd    = len(valuePrefix) + len(keyNamePrefix) + 2*keyIDBytes
)

// SecretKey is a key that the cluster created to encrypt Secrets at rest.
type SecretKey struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
	Secret  []byte    `json:"secret"`
}

// NewSecretKey generates a key.
func NewSecretKey(now time.Time) SecretKey {
	random := make([]byte, keyIDBytes+32)
	_, _ = rand.Read(random) // crypto/rand never returns an error
	return SecretKey{Name: keyNamePrefix + hex.EncodeToString(random[:keyIDBytes]), Created: now.UTC().Truncate(time.Second), Secret: random[keyIDBytes:]}
}

// String keeps key material out of logs.
func (k SecretKey) String() string { return k.Name }

// GoString keeps key material out of %#v output.
func (k SecretKey) GoString() string { return k.Name }

func (k SecretKey) aead() (cipher.AEAD, error) {
	block, err := aes.NewCipher(k.Secret)
	if err != nil {
		return nil, fmt.Errorf("encryption key %s: %w", k.Name, err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Encrypt returns a value that can be decrypted only under the same store key.
func (k SecretKey) Encrypt(storeKey string, plain []byte) ([]byte, error) {
	aead, err := k.aead()
	if err != nil {
		return nil, err
	}
	return aead.Seal([]byte(valuePrefix+k.Name+":"), nil, plain, []byte(storeKey)), nil
}

// SecretKeyName returns the name of the SecretKey that encrypted a stored value, or "" if none did.
func SecretKeyName(stored []byte) string {
	if len(stored) <= keyNameEnd || stored[keyNameEnd] != ':' || !bytes.HasPrefix(stored, []byte(valuePrefix+keyNamePrefix)) {
		return ""
	}
	var id [keyIDBytes]byte
	if _, err := hex.Decode(id[:], stored[keyNameEnd-2*keyIDBytes:keyNameEnd]); err != nil {
		return "" // an operator's key with a similar name
	}
	return string(stored[len(valuePrefix):keyNameEnd])
}

// SecretKeys is a list of keys, newest first.
type SecretKeys []SecretKey

func (keys SecretKeys) index(name string) int {
	return slices.IndexFunc(keys, func(k SecretKey) bool { return k.Name == name })
}

// Has reports whether the list contains the named key.
func (keys SecretKeys) Has(name string) bool { return keys.index(name) >= 0 }

// Decrypt decrypts a value with the key that the value names. Its errors quote neither keys nor values.
func (keys SecretKeys) Decrypt(storeKey string, stored []byte) ([]byte, error) {
	name := SecretKeyName(stored)
	i := keys.index(name)
	if name == "" || i < 0 {
		return nil, fmt.Errorf("the encryption key %q %w", name, ErrUnknownSecretKey)
	}
	aead, err := keys[i].aead()
	if err != nil {
		return nil, err
	}
	plain, err := aead.Open(nil, nil, stored[keyNameEnd+1:], []byte(storeKey))
	if err != nil {
		return nil, fmt.Errorf("decrypt with the key %s: %w", name, err)
	}
	return plain, nil
}

// ErrUnknownSecretKey is the error for a value whose key the cluster does not have.
var ErrUnknownSecretKey = errors.New("is not available")
