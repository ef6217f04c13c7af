package signingkeys

import (
	"crypto/sha256"
	"sync"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// Fingerprints returns the fingerprints of the trusted and the revoked keys. It leaves out files that it cannot read.
//
// Peers ask each other for these all the time, and parsing a keyring verifies all its signatures. A file is therefore
// read on every call, but parsed only when its content has changed.
func (s Store) Fingerprints() (f supply.KeyFingerprints) {
	keys, _ := s.list(readFingerprints)
	for _, key := range keys {
		if key.Revoked {
			f.Revoked = append(f.Revoked, key.Fingerprint)
		} else {
			f.Trusted = append(f.Trusted, key.Fingerprint)
		}
	}
	return f
}

type parsedFile struct {
	digest       [sha256.Size]byte
	fingerprints []string
}

// parsedFiles has a parsedFile for each path that readFingerprints has read.
var parsedFiles sync.Map

// readFingerprints is a keyReader whose keys have only a fingerprint.
func readFingerprints(file string, scope supply.KeyScope) (keys []Key, err error) {
	content, err := inputlimit.File.ReadFile(file)
	if err != nil {
		return nil, err
	}
	cached, _ := parsedFiles.Load(file)
	parsed, _ := cached.(parsedFile)
	if digest := sha256.Sum256(content); digest != parsed.digest {
		parsed = parsedFile{digest: digest}
		found, _ := parseKeys(file, scope, content) // A malformed file has no keys.
		for _, key := range found {
			parsed.fingerprints = append(parsed.fingerprints, key.Fingerprint)
		}
		parsedFiles.Store(file, parsed)
	}
	for _, fingerprint := range parsed.fingerprints {
		keys = append(keys, Key{Signer: supply.Signer{Fingerprint: fingerprint}})
	}
	return keys, nil
}
