package seal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Key is the document's key in the store. It is not visible through the Kubernetes API.
const Key = "/tripod/cluster"

// formatVersion is the newest version of Contents. A higher version is rejected, because writing it back would drop its new fields.
const formatVersion = 2

// Contents is the decrypted document. It contains private keys.
type Contents struct {
	Format int `json:"format"` // set by Seal
	// Cluster holds the network settings that all peers share.
	Cluster peer.Cluster `json:"cluster"`
	// Authorities lists the trusted CA generations. The first one issues certificates.
	Authorities []pki.Generation `json:"authorities"`
	// Encryption is the operator's EncryptionConfiguration, including keys, if there is one.
	Encryption []byte `json:"encryption,omitempty"`
	// Recovery are the age public keys ("age1…") that can open the document.
	Recovery []string `json:"recovery,omitempty"`
	// RecoveryAuthentication has the RecoveryRecipient.AuthenticationKey of those keys. 0.2.0 drops it.
	RecoveryAuthentication map[string][]byte `json:"recoveryAuthentication,omitempty"`
	// SecretKeys are the cluster's own keys for encryption at rest. The first one encrypts.
	SecretKeys SecretKeys `json:"secretKeys,omitempty"`
}

// String keeps key material out of logs.
func (Contents) String() string { return "seal.Contents(secret)" }

// GoString keeps key material out of %#v output.
func (c Contents) GoString() string { return c.String() }

// Errors of Open.
var (
	// ErrNoKey means that none of the given keys decrypts the document.
	ErrNoKey = errors.New("the cluster's sealed document cannot be decrypted with this key")
	// ErrDamaged means that the document is truncated or corrupt.
	ErrDamaged = errors.New("the sealed document of the cluster is damaged")
	// ErrNewer means that a newer version of controld wrote the document.
	ErrNewer = errors.New("the sealed document of the cluster was written by a later version of controld: install that one")
)

// Recipients returns a recipient for each of the CA generations and recovery keys.
func (c Contents) Recipients() ([]age.Recipient, error) {
	var to []age.Recipient
	for _, g := range c.Authorities {
		k, err := clusterKeyOf(&g.Bundle)
		if err != nil {
			return nil, fmt.Errorf("seal for CA generation %d: %w", g.Number, err)
		}
		to = append(to, k)
	}
	if len(to) == 0 {
		return nil, errors.New("a sealed document needs the CAs of its cluster")
	}
	recovery, err := c.recoveryRecipients()
	return append(to, recovery...), err
}

func (c Contents) recoveryRecipients() (to []age.Recipient, _ error) {
	for _, s := range c.Recovery {
		r, err := age.ParseX25519Recipient(s)
		if err != nil {
			return nil, fmt.Errorf("seal for the recovery key %q: %w", s, err)
		}
		to = append(to, r)
		if secret := c.RecoveryAuthentication[s]; len(secret) > 0 {
			to = append(to, authenticatingKey(secret))
		}
	}
	return to, nil
}

// Seal encrypts c for each of its CA generations and recovery keys. The ciphertext differs on every call.
func Seal(c Contents) ([]byte, error) {
	c.Format = formatVersion
	to, err := c.Recipients()
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode the sealed document: %w", err)
	}
	var out bytes.Buffer
	w, err := age.Encrypt(&out, to...)
	if err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	if _, err := w.Write(plain); err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	if err := w.Close(); err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	return out.Bytes(), nil
}

// Open decrypts a document with the first matching identity from ClusterIdentity or ParseRecoveryKey. Its errors wrap
// ErrNoKey, ErrDamaged or ErrNewer.
func Open(b []byte, ids ...age.Identity) (Contents, error) {
	if len(ids) == 0 {
		return Contents{}, ErrNoKey
	}
	r, err := age.Decrypt(bytes.NewReader(b), ids...)
	var none *age.NoIdentityMatchError
	if errors.As(err, &none) {
		return Contents{}, ErrNoKey
	}
	if err != nil {
		return Contents{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	plain, err := io.ReadAll(r)
	if err != nil {
		return Contents{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	var c Contents
	if err := json.Unmarshal(plain, &c); err != nil {
		return Contents{}, ErrDamaged // the JSON error could contain secrets
	}
	switch {
	case c.Format > formatVersion:
		return Contents{}, ErrNewer
	case c.Format < 1 || len(c.Authorities) == 0:
		return Contents{}, ErrDamaged
	}
	return c, nil
}
