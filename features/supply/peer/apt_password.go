package peer

import (
	"crypto/hmac"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/internal/records"
)

// These strings are inputs of the key derivation. Changing them would invalidate the apt credentials of existing hosts.
const (
	purposePassword      = "the password of apt"
	purposePeerPassword  = "the password of apt on peers"
	purposeSetupPassword = "the password of apt on a new host until "
)

const (
	// setupGrace is how long a host that has not joined yet can install packages although a node has been removed.
	setupGrace = time.Hour
	// setupSeparator is no hexadecimal digit. Hosts accept only letters and digits in a password.
	setupSeparator = "x"
)

// aptPasswords derives the passwords of the apt repository from the CAs. The nodes share one, which changes whenever a
// node is removed. The remaining nodes get the new one with their settings.
type aptPasswords struct {
	// derive returns a secret for each CA generation, newest first.
	derive  func(purpose string) ([][]byte, error)
	records records.Store
}

func (s *Server) aptPasswords() aptPasswords { return aptPasswords{s.PKI.DeriveSecrets, s.Records} }

func (p aptPasswords) newest(purpose string) (string, error) {
	secrets, err := p.derive(purpose)
	if err != nil {
		return "", err
	}
	return hex.EncodeToString(secrets[0]), nil
}

func (p aptPasswords) matches(purpose, given string) bool {
	secrets, _ := p.derive(purpose) // On error there are no secrets, so the password is rejected.
	return slices.ContainsFunc(secrets, func(secret []byte) bool { return hmac.Equal([]byte(hex.EncodeToString(secret)), []byte(given)) })
}

// nodePurpose names the latest revocation of each removed node.
func (p aptPasswords) nodePurpose() (string, error) {
	revocations, err := credentials.Revocations(p.records)
	if err != nil {
		return "", err
	}
	parts := []string{purposePassword}
	for _, user := range slices.Sorted(maps.Keys(revocations)) {
		if strings.HasPrefix(user, credentials.NodePrefix) {
			parts = append(parts, revocations[user].Series)
		}
	}
	return strings.Join(parts, " "), nil
}

func (p aptPasswords) forNodes() (string, error) {
	purpose, err := p.nodePurpose()
	if err != nil {
		return "", err
	}
	return p.newest(purpose)
}

// forSetup returns the password of a host that gets no settings until it joins. It consists of the nodes' password, an
// expiry time, and a proof for that time. Either the first part or the other two must be valid.
func (p aptPasswords) forSetup(now time.Time) (string, error) {
	shared, err := p.forNodes()
	if err != nil {
		return "", err
	}
	expiry := strconv.FormatInt(now.Add(setupGrace).Unix(), 10)
	proof, err := p.newest(purposeSetupPassword + expiry)
	if err != nil {
		return "", err
	}
	return strings.Join([]string{shared, expiry, proof}, setupSeparator), nil
}

// admitsNode reports whether a password from forNodes or forSetup is valid.
func (p aptPasswords) admitsNode(given string, now time.Time) bool {
	shared, grace, _ := strings.Cut(given, setupSeparator)
	if purpose, err := p.nodePurpose(); err == nil && p.matches(purpose, shared) {
		return true
	}
	expiry, proof, _ := strings.Cut(grace, setupSeparator)
	seconds, err := strconv.ParseInt(expiry, 10, 64)
	return err == nil && now.Unix() < seconds && p.matches(purposeSetupPassword+expiry, proof)
}
