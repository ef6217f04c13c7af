package upkeep

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"sync"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

const (
	maxPeers        = 64
	maxTaskPackages = 20_000
)

// These patterns exclude every character that has a meaning in apt's configuration files. A version must not end in
// "-", which apt-get reads as a request to remove the package.
var (
	passwordPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9]{0,256}$`) })
	taskIDPattern   = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:+-]{0,255}$`) })
	packagePattern  = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9][a-z0-9+.-]{0,255}(:[a-z0-9-]{1,32})?$`) })
	versionPattern  = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[0-9]([A-Za-z0-9.+~:-]{0,254}[A-Za-z0-9.+~])?$`) })
)

// validateApt checks every value that the Agent writes to apt's configuration. A nil Apt is valid.
func validateApt(a *upkeepapi.Apt) error {
	switch {
	case a == nil:
		return nil
	case len(a.Peers) > maxPeers:
		return fmt.Errorf("more than %d peers are listed", maxPeers)
	case !passwordPattern().MatchString(a.Password) || !passwordPattern().MatchString(a.PeerPassword):
		return errors.New("a password is too long or not alphanumeric")
	case a.Version != "" && !versionPattern().MatchString(a.Version):
		return fmt.Errorf("%.80q is not a Debian version", a.Version)
	case !containsOnlyCertificates(a.CA):
		return errors.New("the CA bundle is not a list of PEM certificates")
	case !containsOnlyPublicKeys(a.Keyring):
		return errors.New("the keyring is not a list of OpenPGP public keys")
	}
	// A host name would let the daemon choose the CA and the proxy for one of the host's other apt sources.
	for _, peer := range a.Peers {
		if address, err := netip.ParseAddrPort(peer); err != nil || address.Addr().Zone() != "" || address.Port() == 0 {
			return fmt.Errorf("the peer %.80q is not an IP address with a port", peer)
		}
	}
	return nil
}

// validateTask checks every value that the Agent passes to apt-get and dpkg. runAction rejects an unknown action.
func validateTask(t upkeepapi.Task) error {
	switch {
	case !taskIDPattern().MatchString(t.ID):
		return fmt.Errorf("%.80q is not a task ID", t.ID)
	case len(t.Packages) > maxTaskPackages:
		return fmt.Errorf("more than %d packages are listed", maxTaskPackages)
	case t.RollbackFrom != "" && !versionPattern().MatchString(t.RollbackFrom):
		return fmt.Errorf("%.80q is not a Debian version", t.RollbackFrom)
	}
	for name, version := range t.Packages {
		if !packagePattern().MatchString(name) || !versionPattern().MatchString(version) {
			return fmt.Errorf("%.80q and %.80q are not a Debian package name and version", name, version)
		}
	}
	return nil
}

func containsOnlyCertificates(bundle []byte) bool {
	for len(bytes.TrimSpace(bundle)) > 0 {
		block, rest := pem.Decode(bundle)
		if block == nil || block.Type != "CERTIFICATE" {
			return false
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return false
		}
		bundle = rest
	}
	return true
}

// containsOnlyPublicKeys checks the types and lengths of a keyring's packets (RFC 9580, section 4.2.1). It accepts the
// one-byte and two-byte lengths, which are enough for the cluster's Ed25519 keys.
func containsOnlyPublicKeys(keyring []byte) bool {
	const signature, publicKey, userID = 0xc0 | 2, 0xc0 | 6, 0xc0 | 13
	for len(keyring) > 0 {
		if len(keyring) < 3 || keyring[0] != signature && keyring[0] != publicKey && keyring[0] != userID || keyring[1] >= 224 {
			return false
		}
		size := 2 + int(keyring[1])
		if keyring[1] >= 192 {
			size = 3 + int(binary.BigEndian.Uint16(keyring[1:])) - 192<<8 + 192
		}
		if size > len(keyring) {
			return false
		}
		keyring = keyring[size:]
	}
	return true
}

// invalidInputError adds the source and the next step to a validation error. It returns nil for nil.
func (a Agent) invalidInputError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("refused invalid input from %s: %w: check the peers for tampering", a.Daemon, err)
}
