package controlplane

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/apt"
	"github.com/tripod-cluster/tripod/supply/registry"
	"github.com/tripod-cluster/tripod/supply/relay"
	"github.com/tripod-cluster/tripod/supply/repository"
	"github.com/tripod-cluster/tripod/upkeep"
)

// outlets adds the registry, the apt repository, replication between peers and the upgrade agent's endpoint to the API
// server's port. Running requests are cancelled with ctx, and their clients continue with another peer.
func (p *Peer) outlets(ctx context.Context, c *apiserver.Config) {
	cut := func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			lasts, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			h.ServeHTTP(w, r.WithContext(lasts))
		})
	}
	for path, h := range map[string]http.Handler{
		registry.Path:       &registry.Server{Keeper: p.supply, Port: p.cfg.APIPort, Relay: p.relayOf, User: userOf, Log: p.log},
		supply.Path:         p.supply.Handler(),
		upkeep.Path:         http.HandlerFunc(p.serveUpkeep),
		apiserver.PathSetup: http.HandlerFunc(p.serveSetup),
	} {
		c.Handlers[path], c.Streams = cut(h), append(c.Streams, path)
	}
	packages := cut(http.StripPrefix(upkeep.AptPath, repository.Server{Keeper: p.supply, Key: p.aptKey}))
	peerPackages := cut(http.StripPrefix(upkeep.AptPath, repository.Server{Keeper: p.supply, Key: p.aptKey, Applications: true}))
	c.Before = func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if path := r.URL.Path; !strings.HasPrefix(path, upkeep.AptPath) && !strings.HasPrefix(path, registry.Path) && path != apiserver.PathSetup {
				next.ServeHTTP(w, r)
				return
			}
			_, password, basic := r.BasicAuth()
			switch isApt := strings.HasPrefix(r.URL.Path, upkeep.AptPath); {
			case isApt && p.isPassword(forAptPassword, password):
				packages.ServeHTTP(w, r)
			case isApt && p.isPassword(forPeerAptPassword, password):
				peerPackages.ServeHTTP(w, r)
			case isApt, r.Header.Get("Authorization") == "" && (r.TLS == nil || len(r.TLS.PeerCertificates) == 0):
				w.Header().Set("WWW-Authenticate", `Basic realm="tripod"`)
				http.Error(w, "Unauthorized", http.StatusUnauthorized)
			default:
				if basic { // registry clients send the API token as a basic auth password
					r.Header.Set("Authorization", "Bearer "+password)
				}
				next.ServeHTTP(w, r)
			}
		})
	}
}

// userOf returns the name of the authenticated user of a request, or "".
func userOf(r *http.Request) string {
	if u, ok := request.UserFrom(r.Context()); ok {
		return u.GetName()
	}
	return ""
}

// relayOf returns the URL at which the requesting node will serve blobs to other nodes, or "" if it is not a relay. The
// node on this host is not a relay, because its downloads do not use the network.
func (p *Peer) relayOf(r *http.Request) string {
	name, err := nodeOf(r)
	if err != nil {
		return ""
	}
	p.mu.Lock()
	nodes := p.api.Informers().Core().V1().Nodes().Lister()
	p.mu.Unlock()
	n, err := nodes.Get(name)
	if err != nil {
		return ""
	}
	for _, a := range n.Status.Addresses {
		if a.Type == v1.NodeInternalIP {
			if _, err := netip.ParseAddr(a.Address); err != nil || a.Address == p.id.Address {
				break
			}
			return "https://" + hostPort(a.Address, int(n.Status.DaemonEndpoints.KubeletEndpoint.Port)) + relay.Path
		}
	}
	return ""
}

// derived derives one secret from each CA generation for the given purpose, newest first. The repository signing key
// and the apt passwords are derived so that every peer and every snapshot has them, and they rotate with the CAs.
func (p *Peer) derived(purpose string) ([][]byte, error) {
	all, err := p.pki.Generations()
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
	forAptKey          = "the key of the supply"
	forAptPassword     = "the password of apt"
	forPeerAptPassword = "the password of apt on peers"
	aptKeyName         = "Tripod cluster's supply"
)

// aptKey returns the repository signing key of the oldest CA generation, which every host trusts.
func (p *Peer) aptKey() (apt.Key, error) {
	secrets, err := p.derived(forAptKey)
	if err != nil {
		return apt.Key{}, err
	}
	return apt.NewKey(aptKeyName, secrets[len(secrets)-1])
}

func (p *Peer) isPassword(purpose, given string) bool {
	secrets, _ := p.derived(purpose) // on error there are no secrets, so the password is rejected
	return slices.ContainsFunc(secrets, func(s []byte) bool { return hmac.Equal([]byte(hex.EncodeToString(s)), []byte(given)) })
}

// aptSettings returns the apt settings that all hosts share.
func (p *Peer) aptSettings() (*upkeep.Apt, error) {
	trust, err := p.pki.Trust()
	if err != nil {
		return nil, err
	}
	passwords, err := p.derived(forAptPassword)
	if err != nil {
		return nil, err
	}
	a := &upkeep.Apt{CA: []byte(trust.Bundle), Password: hex.EncodeToString(passwords[0]), Version: p.upgrades.Installed(upgrade.Host{Role: upgrade.Peer, Name: p.id.Name})}
	secrets, err := p.derived(forAptKey)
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
	for _, m := range p.node.Members() {
		for _, u := range m.APIURLs {
			a.Peers = append(a.Peers, strings.TrimPrefix(u, "https://"))
		}
	}
	slices.Sort(a.Peers)
	return a, nil
}

// withPeerPassword returns a copy of the shared settings with the password that also gives access to application
// packages.
func (p *Peer) withPeerPassword(common upkeep.Apt) (*upkeep.Apt, error) {
	passwords, err := p.derived(forPeerAptPassword)
	if err != nil {
		return nil, err
	}
	common.PeerPassword = hex.EncodeToString(passwords[0])
	return &common, nil
}

// serveSetup returns the script that configures apt on a new host. The host has authenticated with a join token.
func (p *Peer) serveSetup(w http.ResponseWriter, _ *http.Request) {
	a, err := p.aptSettings()
	if err != nil {
		http.Error(w, fmt.Sprint("cannot read the apt settings: ", err), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/x-shellscript")
	_, _ = io.WriteString(w, a.Script()) // fails only if the client has disconnected
}
