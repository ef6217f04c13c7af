package security

import (
	"bytes"
	"slices"
)

// EncryptedPrefixes are the parts of the store whose values a hardened cluster encrypts.
var EncryptedPrefixes = []string{"/registry/secrets/", "/tripod/applications/", "/tripod/ceph/", "/tripod/peer-tokens/", "/tripod/site/"}

// RequiresEncryption reports whether a hardened cluster encrypts the value of a store key.
func RequiresEncryption(key []byte) bool {
	return slices.ContainsFunc(EncryptedPrefixes, func(prefix string) bool { return bytes.HasPrefix(key, []byte(prefix)) })
}
