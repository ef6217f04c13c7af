package seal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"filippo.io/age"
)

// ageSecretKeyPrefix is the prefix of every age private key.
const ageSecretKeyPrefix = "AGE-SECRET-KEY-1"

// secretKeyLength is the number of characters in a recovery key, with its prefix.
const secretKeyLength = 74

// NewRecoveryKey generates a key pair. Only the operator keeps the secret key. The public key goes into
// Contents.Recovery.
func NewRecoveryKey() (secret, public string, err error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return "", "", fmt.Errorf("make a recovery key: %w", err)
	}
	return id.String(), id.Recipient().String(), nil
}

// ParseRecoveryKey parses one or more recovery keys. It accepts the printed key, an age-keygen file with comments, and
// a key typed from paper in lower case or with spaces and line breaks. Other text may surround the keys. Errors never
// contain the key.
func ParseRecoveryKey(text string) (age.Identity, error) {
	keys, err := parseRecoveryKeys(text)
	if err != nil {
		return nil, err
	}
	var ids identities
	for _, key := range keys {
		ids = append(ids, key)
	}
	return ids, nil
}

// ExtractRecoveryKeys returns only the keys in text, one on each line. text has a format that ParseRecoveryKey accepts.
func ExtractRecoveryKeys(text string) (string, error) {
	keys, err := parseRecoveryKeys(text)
	if err != nil {
		return "", err
	}
	var lines strings.Builder
	for _, key := range keys {
		lines.WriteString(key.String() + "\n")
	}
	return lines.String(), nil
}

// FindRecoveryKey returns the key in text that is one of c's recovery keys. text has a format that ParseRecoveryKey
// accepts.
func (c Contents) FindRecoveryKey(text string) (*age.X25519Identity, error) {
	if len(c.Recovery) == 0 {
		return nil, errors.New("the cluster has no recovery key: create one with `controld recovery-key`")
	}
	keys, err := parseRecoveryKeys(text)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if slices.Contains(c.Recovery, key.Recipient().String()) {
			return key, nil
		}
	}
	return nil, errors.New("this is not the cluster's current recovery key: if that key is lost, replace it with `controld recovery-key`")
}

func parseRecoveryKeys(text string) ([]*age.X25519Identity, error) {
	compact, wordEnds := compactKeyText(text)
	before, rest, found := strings.Cut(compact, ageSecretKeyPrefix)
	if !found {
		if strings.HasPrefix(before, "AGE1") {
			return nil, errors.New("this is the public half of a recovery key, which cannot decrypt; the secret key begins with " + ageSecretKeyPrefix)
		}
		return nil, errors.New("no recovery key found: it begins with " + ageSecretKeyPrefix)
	}
	var ids []*age.X25519Identity
	for found {
		start := len(compact) - len(rest)
		var key string
		key, rest, found = strings.Cut(rest, ageSecretKeyPrefix)
		if size := secretKeyLength - len(ageSecretKeyPrefix); len(key) > size && wordEnds[start+size] { // A note follows the key.
			key = key[:size]
		}
		id, err := age.ParseX25519Identity(ageSecretKeyPrefix + key)
		if err != nil {
			return nil, errors.New("the recovery key is mistyped or incomplete: compare it character by character with the key that was printed")
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// compactKeyText returns the letters, digits and hyphens of text in upper case, without comments. wordEnds has the
// offsets in the result at which another character was removed, or a hyphen stands.
func compactKeyText(text string) (compact string, wordEnds map[int]bool) {
	var b strings.Builder
	wordEnds = map[int]bool{}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		for _, r := range line + "\n" {
			isWordCharacter := unicode.IsLetter(r) || unicode.IsDigit(r)
			if !isWordCharacter {
				wordEnds[b.Len()] = true
			}
			if isWordCharacter || r == '-' {
				b.WriteRune(unicode.ToUpper(r))
			}
		}
	}
	return b.String(), wordEnds
}
