package seal

import (
	"crypto/ecdsa"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"

	"filippo.io/age"
	"golang.org/x/crypto/chacha20poly1305"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// ageStanzaType is the type of the age stanzas that peers decrypt. The arguments are the hash of the CA, as in join
// tokens, and a salt. The body is the age file key, encrypted with ChaCha20-Poly1305 under a key that HKDF-SHA256
// derives from the CA's private key and the salt.
const (
	ageStanzaType = "tripod"
	hkdfInfo      = "tripod sealed document"
)

// clusterKey encrypts and decrypts file keys with the private key of one cluster CA, or with another secret of the cluster.
type clusterKey struct {
	caHash string
	secret []byte
}

func clusterKeyOf(b *pki.Bundle) (*clusterKey, error) {
	a, err := pki.ParseAuthority(b.CA.Cert, b.CA.Key)
	if err != nil {
		return nil, err
	}
	k := &clusterKey{caHash: pki.HashCA(a.Cert)}
	if e, ok := a.Key.(*ecdsa.PrivateKey); ok {
		k.secret, err = e.Bytes()
	} else { // an externally supplied CA
		k.secret, err = x509.MarshalPKCS8PrivateKey(a.Key)
	}
	if err != nil {
		return nil, fmt.Errorf("private key of the cluster CA: %w", err)
	}
	return k, nil
}

// stanzaCipher returns the cipher for one stanza. Its key is used only once, so the nonce can be zero.
func (k *clusterKey) stanzaCipher(salt []byte) (func(dst, text []byte, seal bool) ([]byte, error), error) {
	key, err := hkdf.Key(sha256.New, k.secret, salt, hkdfInfo, chacha20poly1305.KeySize)
	if err != nil {
		return nil, fmt.Errorf("derive key: %w", err)
	}
	c, err := chacha20poly1305.New(key)
	if err != nil {
		return nil, fmt.Errorf("derive key: %w", err)
	}
	nonce := make([]byte, chacha20poly1305.NonceSize)
	return func(dst, text []byte, seal bool) ([]byte, error) {
		if seal {
			return c.Seal(dst, nonce, text, nil), nil
		}
		return c.Open(dst, nonce, text, nil)
	}, nil
}

// Wrap implements age.Recipient.
func (k *clusterKey) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	salt := make([]byte, 16)
	if _, err := rand.Read(salt); err != nil {
		return nil, fmt.Errorf("read random bytes: %w", err)
	}
	wrap, err := k.stanzaCipher(salt)
	if err != nil {
		return nil, err
	}
	body, err := wrap(nil, fileKey, true)
	return []*age.Stanza{{Type: ageStanzaType, Args: []string{k.caHash, base64.RawStdEncoding.EncodeToString(salt)}, Body: body}}, err
}

// Unwrap implements age.Identity.
func (k *clusterKey) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type != ageStanzaType || len(s.Args) != 2 || s.Args[0] != k.caHash {
			continue
		}
		salt, err := base64.RawStdEncoding.DecodeString(s.Args[1])
		if err != nil {
			return nil, fmt.Errorf("stanza of the cluster CA: %w", err)
		}
		wrap, err := k.stanzaCipher(salt)
		if err != nil {
			return nil, err
		}
		key, err := wrap(nil, s.Body, false)
		if err != nil {
			return nil, errors.New("stanza of the cluster CA: decryption failed")
		}
		return key, nil
	}
	return nil, age.ErrIncorrectIdentity
}

// identities is an age.Identity that uses the first matching identity in the list.
type identities []age.Identity

// Unwrap implements age.Identity.
func (ids identities) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, id := range ids {
		key, err := id.Unwrap(stanzas)
		if !errors.Is(err, age.ErrIncorrectIdentity) {
			return key, err
		}
	}
	return nil, age.ErrIncorrectIdentity
}

// ClusterIdentity returns an identity that decrypts with the cluster CA of any of the bundles. Bundles without a valid
// CA and key are ignored.
func ClusterIdentity(bundles ...*pki.Bundle) age.Identity {
	var ids identities
	for _, b := range bundles {
		if k, err := clusterKeyOf(b); err == nil {
			ids = append(ids, k)
		}
	}
	return ids
}

// PeerIdentity returns an identity that decrypts with any CA generation in a peer's PKI directory.
func PeerIdentity(d pki.Dir) (age.Identity, error) {
	all, err := d.Generations()
	if err != nil {
		return nil, err
	}
	bundles := make([]*pki.Bundle, 0, len(all))
	for i := range all {
		bundles = append(bundles, &all[i].Bundle)
	}
	return ClusterIdentity(bundles...), nil
}
