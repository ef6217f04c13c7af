package apt

import (
	"bytes"
	"fmt"
)

// PublicKey is one key of a Keyring.
type PublicKey struct {
	Fingerprint string // in upper-case hex
	// Keyring contains only this key.
	Keyring Keyring
}

// PublicKeys returns the keys in the order in which they were added.
func (k *Keyring) PublicKeys() (keys []PublicKey) {
	for i, e := range k.keys {
		keys = append(keys, PublicKey{fmt.Sprintf("%X", e.PrimaryKey.Fingerprint), Keyring{k.keys[i : i+1 : i+1]}})
	}
	return keys
}

// HasPrivateKey reports whether a key was read together with its private part.
func (k *Keyring) HasPrivateKey() bool {
	for _, e := range k.keys {
		if e.PrivateKey != nil {
			return true
		}
	}
	return false
}

// Merge adds the keys of another keyring.
func (k *Keyring) Merge(other Keyring) { k.keys = append(k.keys, other.keys...) }

// Export returns the public keys in the binary format that gpgv reads.
func (k *Keyring) Export() ([]byte, error) {
	var b bytes.Buffer
	for _, e := range k.keys {
		if err := e.Serialize(&b); err != nil {
			return nil, err
		}
	}
	return b.Bytes(), nil
}
