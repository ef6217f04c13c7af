package bootstrap

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
)

// Manager keeps one certificate valid. Run is in renew.go.
type Manager struct {
	Failures atomic.Uint64 // renewals that failed

	path   string
	node   string
	signer string
	names  func() ([]string, []netip.Addr) // of a serving certificate; nil for a client's
	ready  func(context.Context) error     // blocks until a request makes sense; may be nil
	change func()                          // called after a new certificate is in use; may be nil
	issuer func() *x509.Certificate        // the authority that signs now, nil while unknown
	log    *slog.Logger
	now    func() time.Time // the wall clock, by which certificates are judged
	every  time.Duration    // between two looks

	mu  sync.Mutex
	cur *tls.Certificate

	renewal // Run's alone
}

// ManagerConfig is what NewManager needs.
type ManagerConfig struct {
	Path string // file with certificate and key; written by the Manager
	Node string
	// Names gives the DNS names and addresses of a serving certificate; a
	// Manager without it keeps a client certificate.
	Names func() ([]string, []netip.Addr)
	// Ready blocks until the cluster can decide about a request, for example
	// until the Node has its addresses.
	Ready func(context.Context) error
	// Changed is called when a new certificate is in use.
	Changed func()
	// Issuer is the authority that signs now, nil while that is not known. A
	// certificate that another one signed is renewed at once. May be nil.
	Issuer func() *x509.Certificate
	Logger *slog.Logger
}

// NewManager makes a Manager of what Path holds. A client certificate must be
// there; a serving certificate is asked for by Run.
func NewManager(c ManagerConfig) (*Manager, error) {
	m := &Manager{path: c.Path, node: c.Node, signer: certificatesv1.KubeAPIServerClientKubeletSignerName,
		names: c.Names, ready: c.Ready, change: c.Changed, log: c.Logger, now: time.Now, every: certCheckInterval}
	if m.issuer = c.Issuer; m.issuer == nil {
		m.issuer = func() *x509.Certificate { return nil }
	}
	if m.log == nil {
		m.log = slog.Default()
	}
	if c.Names != nil {
		m.signer = certificatesv1.KubeletServingSignerName
	}
	m.certFileVersion = statVersion(c.Path)
	pair, err := LoadPair(c.Path)
	switch {
	case err == nil:
		m.cur = pair
	case c.Names == nil:
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w: this host has not joined a cluster: run `noded join TOKEN@HOST`", err)
		}
		return nil, err
	case !errors.Is(err, fs.ErrNotExist):
		m.log.Warn("serving certificate is unreadable; requesting a new one", "err", err)
	}
	return m, nil
}

// Certificate is the certificate in use. Its errors say what is missing.
func (m *Manager) Certificate() (*tls.Certificate, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cur == nil {
		return nil, fmt.Errorf("the node's serving certificate has not been issued yet: see `kubectl get csr`")
	}
	return m.cur, nil
}

// Expiry is when the certificate in use ends; the zero time if there is none.
func (m *Manager) Expiry() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cur == nil {
		return time.Time{}
	}
	return m.cur.Leaf.NotAfter
}

// covers tells whether the certificate names all that it should.
func (m *Manager) covers(c *tls.Certificate) bool {
	if m.names == nil {
		return true
	}
	dns, ips := m.names()
	for _, d := range dns {
		if !slices.Contains(c.Leaf.DNSNames, d) {
			return false
		}
	}
	for _, ip := range ips {
		if !slices.ContainsFunc(c.Leaf.IPAddresses, func(h net.IP) bool { return h.Equal(ip.AsSlice()) }) {
			return false
		}
	}
	return true
}
