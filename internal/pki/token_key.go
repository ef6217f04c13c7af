package pki

import (
	"fmt"
	"strings"
)

// defaultTokenAlgorithm is for new clusters. Each pod start needs a token, and RS256 signs many times slower.
const defaultTokenAlgorithm = "ES256"

// TokenAlgorithm returns the JWS algorithm of the ServiceAccount signing key: ES256 or RS256. The key is the only record
// of that choice, and the next generation inherits it.
func (b *Bundle) TokenAlgorithm() string {
	if strings.HasPrefix(keyTypeOf(b.SAKey), "ecdsa-") {
		return "ES256"
	}
	return "RS256"
}

// GenerateTokenKey replaces the ServiceAccount signing key with a new one for ES256 or RS256. It is only for a generation
// that is not in use yet, because the replaced key is no longer trusted.
func (b *Bundle) GenerateTokenKey(algorithm string) error {
	keyType, known := map[string]string{"ES256": "ecdsa-p256", "RS256": "rsa-2048"}[algorithm]
	if !known {
		return fmt.Errorf("the ServiceAccount token algorithm %q is not known: use ES256 or RS256", algorithm)
	}
	key, err := generateKey(keyType)
	if err != nil {
		return fmt.Errorf("generate ServiceAccount key: %w", err)
	}
	b.SAKey, err = EncodeKey(key)
	return err
}
