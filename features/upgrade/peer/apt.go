package peer

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/setupsignature"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// aptConfigurator derives the credentials of the apt repository, and the apt settings of hosts.
type aptConfigurator struct {
	pki      pki.Dir
	peerName string
	raft     Raft
	upgrades *upgrade.Coordinator
	supply   *supply.Replicator
}

// deriveSecrets derives one secret from each CA generation for the given purpose, newest first. The repository signing key
// and the apt passwords are derived so that every peer and every snapshot has them, and they rotate with the CAs.
func (c *aptConfigurator) deriveSecrets(purpose string) ([][]byte, error) {
	all, err := c.pki.Generations()
	if err != nil {
		return nil, err
	}
	var secrets [][]byte
	for _, g := range all {
		key, err := pki.ParseKey(g.Bundle.CA.Key)
		if err != nil {
			return nil, err
		}
		plain, err := pki.EncodeKey(key)
		if err != nil {
			return nil, err
		}
		mac := hmac.New(sha256.New, plain)
		mac.Write([]byte(purpose))
		secrets = append(secrets, mac.Sum(nil))
	}
	return secrets, nil
}

// These strings are inputs of the key derivation. Changing them would invalidate the apt credentials of existing hosts.
const (
	purposeSigningKey   = "the key of the supply"
	purposePassword     = "the password of apt"
	purposePeerPassword = "the password of apt on peers"
	aptKeyName          = "Tripod cluster's supply"
)

// signingKey returns the repository signing key of the oldest CA generation, which every host trusts.
func (c *aptConfigurator) signingKey() (apt.Key, error) {
	secrets, err := c.deriveSecrets(purposeSigningKey)
	if err != nil {
		return apt.Key{}, err
	}
	return apt.NewKey(aptKeyName, secrets[len(secrets)-1])
}

func (c *aptConfigurator) passwordMatches(purpose, given string) bool {
	secrets, _ := c.deriveSecrets(purpose) // on error there are no secrets, so the password is rejected
	return slices.ContainsFunc(secrets, func(s []byte) bool { return hmac.Equal([]byte(hex.EncodeToString(s)), []byte(given)) })
}

// aptSettings returns the apt settings that all hosts share.
func (c *aptConfigurator) aptSettings() (*upkeepapi.Apt, error) {
	trust, err := c.pki.Trust()
	if err != nil {
		return nil, err
	}
	passwords, err := c.deriveSecrets(purposePassword)
	if err != nil {
		return nil, err
	}
	a := &upkeepapi.Apt{ServesSuites: true, CA: []byte(trust.Bundle), Password: hex.EncodeToString(passwords[0]), Version: c.upgrades.Installed(upgrade.Host{Role: upgrade.Peer, Name: c.peerName})}
	secrets, err := c.deriveSecrets(purposeSigningKey)
	if err != nil {
		return nil, err
	}
	for _, s := range secrets {
		key, err := apt.NewKey(aptKeyName, s)
		if err != nil {
			return nil, err
		}
		public, err := key.Public()
		if err != nil {
			return nil, err
		}
		a.Keyring = append(a.Keyring, public...)
	}
	for _, m := range c.raft.Members() {
		for _, u := range m.APIURLs {
			a.Peers = append(a.Peers, strings.TrimPrefix(u, "https://"))
		}
	}
	slices.Sort(a.Peers)
	return a, nil
}

// withPeerPassword returns a copy of the shared settings with the password that also gives access to application
// packages.
func (c *aptConfigurator) withPeerPassword(common upkeepapi.Apt) (*upkeepapi.Apt, error) {
	passwords, err := c.deriveSecrets(purposePeerPassword)
	if err != nil {
		return nil, err
	}
	common.PeerPassword = hex.EncodeToString(passwords[0])
	return &common, nil
}

// serveSetupScript returns the script that configures apt on a new host. The host has authenticated with a join token.
func (c *aptConfigurator) serveSetupScript(w http.ResponseWriter, r *http.Request) {
	a, err := c.aptSettings()
	if err != nil {
		http.Error(w, fmt.Sprint("cannot read the apt settings: ", err), http.StatusServiceUnavailable)
		return
	}
	catalog, err := c.supply.Fresh(r.Context())
	if err != nil {
		http.Error(w, fmt.Sprint("cannot read the supply's catalog: ", err), http.StatusServiceUnavailable)
		return
	}
	a.Suites = catalog.Suites()
	script, err := setupsignature.Sign(c.pki, upkeep.SetupScript(*a))
	if err != nil {
		http.Error(w, fmt.Sprint("cannot sign the apt settings: ", err), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/x-shellscript")
	_, _ = io.WriteString(w, script) // fails only if the client has disconnected
}
