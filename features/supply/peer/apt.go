package peer

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/setupsignature"
)

// These strings are inputs of the key derivation. Changing them would invalidate the apt credentials of existing hosts.
const (
	purposeSigningKey = "the key of the supply"
	aptKeyName        = "Tripod cluster's supply"
)

// signingKey returns the repository signing key of the oldest CA generation, which every host trusts.
func (s *Server) signingKey() (apt.Key, error) {
	secrets, err := s.PKI.DeriveSecrets(purposeSigningKey)
	if err != nil {
		return apt.Key{}, err
	}
	return apt.NewKey(aptKeyName, secrets[len(secrets)-1])
}

// AptSettings returns the apt settings that all hosts share.
func (s *Server) AptSettings() (*upkeepapi.Apt, error) {
	trust, err := s.PKI.Trust()
	if err != nil {
		return nil, err
	}
	password, err := s.aptPasswords().forNodes()
	if err != nil {
		return nil, err
	}
	a := &upkeepapi.Apt{ServesSuites: true, CA: []byte(trust.Bundle), Password: password, Version: s.Consumers.InstalledVersion()}
	secrets, err := s.PKI.DeriveSecrets(purposeSigningKey)
	if err != nil {
		return nil, err
	}
	for _, secret := range secrets {
		key, err := apt.NewKey(aptKeyName, secret)
		if err != nil {
			return nil, err
		}
		public, err := key.Public()
		if err != nil {
			return nil, err
		}
		a.Keyring = append(a.Keyring, public...)
	}
	for _, m := range s.Raft.Members() {
		for _, u := range m.APIURLs {
			a.Peers = append(a.Peers, strings.TrimPrefix(u, "https://"))
		}
	}
	slices.Sort(a.Peers)
	return a, nil
}

// WithPeerPassword returns a copy of the shared settings with the password that also gives access to application
// packages.
func (s *Server) WithPeerPassword(common upkeepapi.Apt) (*upkeepapi.Apt, error) {
	password, err := s.aptPasswords().newest(purposePeerPassword)
	if err != nil {
		return nil, err
	}
	common.PeerPassword = password
	return &common, nil
}

// serveSetupScript returns the script that configures apt on a new host. The host has authenticated with a join token.
func (s *Server) serveSetupScript(w http.ResponseWriter, r *http.Request) {
	a, err := s.AptSettings()
	if err != nil {
		http.Error(w, fmt.Sprint("cannot read the apt settings: ", err), http.StatusServiceUnavailable)
		return
	}
	catalog, err := s.Supply.Fresh(r.Context())
	if err != nil {
		http.Error(w, fmt.Sprint("cannot read the supply's catalog: ", err), http.StatusServiceUnavailable)
		return
	}
	a.Suites = catalog.Suites()
	if a.Password, err = s.aptPasswords().forSetup(time.Now()); err != nil {
		http.Error(w, fmt.Sprint("cannot derive the apt password: ", err), http.StatusServiceUnavailable)
		return
	}
	script, err := setupsignature.Sign(s.PKI, s.Consumers.SetupScript(*a))
	if err != nil {
		http.Error(w, fmt.Sprint("cannot sign the apt settings: ", err), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/x-shellscript")
	_, _ = io.WriteString(w, script) // fails only if the client has disconnected
}
