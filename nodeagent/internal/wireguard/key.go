package wireguard

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"fmt"
)

// PublicKey is a Curve25519 public key. The zero value means that there is no key.
type PublicKey [32]byte

// ParsePublicKey decodes a key from base64. It returns the zero value if the text is not a key.
func ParsePublicKey(text string) PublicKey {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(b) != len(PublicKey{}) {
		return PublicKey{}
	}
	return PublicKey(b)
}

// IsZero reports whether there is no key.
func (k PublicKey) IsZero() bool { return k == PublicKey{} }

// String returns the key in base64, as wg(8) prints it, or "" for the zero value.
func (k PublicKey) String() string {
	if k.IsZero() {
		return ""
	}
	return base64.StdEncoding.EncodeToString(k[:])
}

// GenerateKey returns a new key pair.
func GenerateKey() (*ecdh.PrivateKey, PublicKey, error) {
	private, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, PublicKey{}, fmt.Errorf("generate a WireGuard key: %w", err)
	}
	return private, PublicKey(private.PublicKey().Bytes()), nil
}
