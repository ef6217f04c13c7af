package seal

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"

	"filippo.io/age"
)

// RecoveryRecipient is what a cluster keeps of a recovery key. Neither part reveals the key.
type RecoveryRecipient struct {
	Public string
	// AuthenticationKey is a secret that is derived from the recovery key. Anyone can encrypt a file for Public, but only
	// the cluster can encrypt one for this key, so the holder of the recovery key knows who wrote it.
	AuthenticationKey []byte
}

// String keeps key material out of logs.
func (r RecoveryRecipient) String() string { return r.Public }

// GoString keeps key material out of %#v output.
func (r RecoveryRecipient) GoString() string { return r.Public }

// ParseRecoveryRecipient returns the recipient of the last key in text, which has a format that ParseRecoveryKey accepts.
func ParseRecoveryRecipient(text string) (RecoveryRecipient, error) {
	keys, err := parseRecoveryKeys(text)
	if err != nil {
		return RecoveryRecipient{}, err
	}
	key := keys[len(keys)-1]
	return RecoveryRecipient{Public: key.Recipient().String(), AuthenticationKey: authenticationKeyOf(key)}, nil
}

// AuthenticatingIdentity is like ParseRecoveryKey, but its identity decrypts only what the key's cluster has encrypted.
func AuthenticatingIdentity(text string) (age.Identity, error) {
	keys, err := parseRecoveryKeys(text)
	if err != nil {
		return nil, err
	}
	var ids identities
	for _, key := range keys {
		ids = append(ids, authenticatingKey(authenticationKeyOf(key)))
	}
	return ids, nil
}

// SetRecovery replaces all recovery keys.
func (c *Contents) SetRecovery(r RecoveryRecipient) {
	c.Recovery, c.RecoveryAuthentication = []string{r.Public}, map[string][]byte{r.Public: r.AuthenticationKey}
}

// RecoveryAuthenticates reports whether a recovery key can authenticate the files that are encrypted for c. One that
// 0.2.0 has stored cannot.
func (c Contents) RecoveryAuthenticates() bool {
	for _, public := range c.Recovery {
		if len(c.RecoveryAuthentication[public]) > 0 {
			return true
		}
	}
	return false
}

func authenticationKeyOf(key *age.X25519Identity) []byte {
	return deriveKey([]byte(key.String()), "tripod recovery authentication")
}

func authenticatingKey(secret []byte) *clusterKey {
	return &clusterKey{caHash: "recovery:" + hex.EncodeToString(deriveKey(secret, "tripod key name")[:16]), secret: secret}
}

// deriveKey returns a 256-bit key for one purpose.
func deriveKey(secret []byte, purpose string) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
}
