package evidence

import "bytes"

// Unencrypted is the provider of a value that is stored in clear.
const Unencrypted = "identity"

// EncryptionProvider returns the provider that a stored value names in its prefix, such as "aescbc", or Unencrypted.
func EncryptionProvider(stored []byte) string {
	if rest, ok := bytes.CutPrefix(stored, []byte("k8s:enc:")); ok {
		if provider, _, ok := bytes.Cut(rest, []byte(":")); ok {
			return string(provider)
		}
	}
	return Unencrypted
}
