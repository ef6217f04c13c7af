// Package transport carries the fencing agent's requests over mutual TLS, with the certificates and the list of peers
// that noded keeps in its state directory. Only [Credentials.Reload] reads the disk.
package transport

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// maxFormerPeers bounds the peers that are still tried after they have left noded's list. A peer leaves that list
// whenever it stops, and noded may not be running when it returns.
const maxFormerPeers = 4

// servingCertGracePeriod is how long a new node may wait for its first serving certificate before that is an error.
const servingCertGracePeriod = time.Minute

// Credentials is a copy in memory of noded's files. It is safe for concurrent use.
type Credentials struct {
	paths   bootstrap.Paths
	created time.Time
	current atomic.Pointer[snapshot]
}

type snapshot struct {
	roots           *x509.CertPool
	cas             []*x509.Certificate
	client, serving *tls.Certificate
	security        security.Settings
	peers           []string
}

// NewCredentials returns credentials that trust nobody until Reload is called.
func NewCredentials(stateDir string) *Credentials {
	c := &Credentials{paths: bootstrap.Paths{Root: stateDir}, created: time.Now()}
	c.current.Store(&snapshot{roots: x509.NewCertPool(), client: &tls.Certificate{}, security: security.Settings{TLSMinVersion: "1.3"}})
	return c
}

// Reload reads the files again. For a file that it cannot read, it keeps the previous content.
func (c *Credentials) Reload() error {
	next := *c.current.Load()
	var errs []error
	ok := func(err error) bool {
		errs = append(errs, err)
		return err == nil
	}
	if roots, cas, err := c.paths.LoadCA(); ok(err) {
		next.roots, next.cas = roots, cas
	}
	if pair, err := c.paths.LoadClient(); ok(err) {
		next.client = pair
	}
	isNew := next.serving == nil && time.Since(c.created) < servingCertGracePeriod
	if pair, err := bootstrap.LoadPair(c.paths.ServingCert()); (!isNew || !errors.Is(err, fs.ErrNotExist)) && ok(err) {
		next.serving = pair
	}
	if settings, err := security.Load(c.paths.Root); ok(err) {
		next.security = settings
	}
	if set, err := peers.Open(c.paths.Peers()); ok(err) {
		listed := set.Candidates()
		former := slices.DeleteFunc(slices.Clone(next.peers), func(peer string) bool { return slices.Contains(listed, peer) })
		next.peers = slices.Concat(listed, former[:min(len(former), maxFormerPeers)])
	}
	c.current.Store(&next)
	return errors.Join(errs...)
}

// CanServe reports whether the node has a serving certificate.
func (c *Credentials) CanServe() bool { return c.current.Load().serving != nil }

// NewServer returns a server that requires a client certificate of the cluster's CA. Call it only if CanServe is true.
func (c *Credentials) NewServer(handler http.Handler) *http.Server {
	return &http.Server{
		ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: 2 * idleTimeout, MaxHeaderBytes: 8 << 10,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug), // The client reports a failed handshake.
		TLSConfig: &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			s := c.current.Load()
			config := &tls.Config{Certificates: []tls.Certificate{*s.serving}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: s.roots, SessionTicketsDisabled: true}
			s.security.RestrictTLS(config)
			return config, nil
		}},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// A connection can outlast the CA that it was verified with. A client with a new certificate reconnects.
			if !slices.ContainsFunc(r.TLS.VerifiedChains, c.current.Load().trusts) {
				panic(http.ErrAbortHandler)
			}
			handler.ServeHTTP(w, r)
		}),
	}
}

func (s *snapshot) trusts(chain []*x509.Certificate) bool {
	return slices.ContainsFunc(s.cas, chain[len(chain)-1].Equal)
}

// peerTLS returns the settings for a connection to a peer.
func (s *snapshot) peerTLS() *tls.Config {
	return &tls.Config{
		ServerName: peers.ServerName, RootCAs: s.roots, MinVersion: s.security.MinTLS(), CipherSuites: s.security.CipherSuites(),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return s.client, nil },
	}
}

// witnessTLS verifies the chain but no host name. A node is identified by its common name, which Client.Renew checks.
func (s *snapshot) witnessTLS() *tls.Config {
	config := s.peerTLS()
	config.ServerName, config.InsecureSkipVerify = "", true
	config.VerifyConnection = func(state tls.ConnectionState) error {
		intermediates := x509.NewCertPool()
		for _, cert := range state.PeerCertificates[1:] {
			intermediates.AddCert(cert)
		}
		_, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: s.roots, Intermediates: intermediates})
		return err
	}
	return config
}
