package bootstrap

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// caBundleRetryDelay is the delay after a failure to get a certificate from the signing CA of the current bundle.
const caBundleRetryDelay = time.Minute

// Trust is the node's copy of the cluster's CA bundle. In a CA rotation the old CA cross-signs the new one, so a node
// that trusts one of them can fetch the others. It is safe for concurrent use.
type Trust struct {
	path string
	log  *slog.Logger
	now  func() time.Time

	mu     sync.Mutex
	pool   *x509.CertPool
	certs  []*x509.Certificate
	issuer *x509.Certificate // nil until the bundle has been fetched
}

// OpenTrust loads the CA bundle of a joined node.
func OpenTrust(p Paths, log *slog.Logger) (*Trust, error) {
	pool, certs, err := p.LoadCA()
	if err != nil {
		return nil, err
	}
	return &Trust{path: p.CA(), log: log, now: time.Now, pool: pool, certs: certs}, nil
}

// Roots returns the CAs that verify the peers' serving and client certificates.
func (t *Trust) Roots() *x509.CertPool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pool
}

// Issuer returns the current signing CA, or nil if it is not known yet.
func (t *Trust) Issuer() *x509.Certificate {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.issuer
}

// AskTrust fetches the cluster's CA bundle.
func AskTrust(ctx context.Context, c rest.Interface) (pki.Trust, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	var t pki.Trust
	b, err := c.Get().AbsPath(pki.TrustPath).SetHeader("Accept", "application/json").DoRaw(ctx)
	if err != nil {
		return t, fmt.Errorf("fetch the cluster's CA bundle: %w", err)
	}
	if err := json.Unmarshal(b, &t); err != nil {
		return t, fmt.Errorf("decode the cluster's CA bundle: %w", err)
	}
	return t, nil
}

// parseCABundle parses and validates the CA certificates in t. The first is the signing CA.
func parseCABundle(t pki.Trust) ([]*x509.Certificate, error) {
	certs, err := pki.ParseCerts([]byte(t.Bundle))
	if err != nil {
		return nil, fmt.Errorf("parse the cluster's CA bundle: %w", err)
	}
	for _, c := range certs {
		if !c.IsCA {
			return nil, fmt.Errorf("certificate %q in the cluster's CA bundle is not a CA", c.Subject.CommonName)
		}
	}
	if pki.HashCA(certs[0]) != t.Issuer {
		return nil, errors.New("the cluster named a signing CA but did not send its certificate")
	}
	return certs, nil
}

// Update replaces the trusted CAs, in memory and on disk.
func (t *Trust) Update(bundle pki.Trust) error {
	certs, err := parseCABundle(bundle)
	if err != nil {
		return err
	}
	t.mu.Lock()
	same := slices.EqualFunc(t.certs, certs, (*x509.Certificate).Equal)
	issuer := t.issuer
	t.mu.Unlock()
	if same && issuer != nil {
		return nil
	}
	pool := x509.NewCertPool()
	var file []byte
	for _, c := range certs {
		pool.AddCert(c)
		file = append(file, pki.EncodeCert(c.Raw)...)
	}
	if !same {
		if err := pki.WriteFile(t.path, file, 0o600); err != nil {
			return fmt.Errorf("save the cluster's CA bundle: %w", err)
		}
	}
	t.mu.Lock()
	t.pool, t.certs, t.issuer = pool, certs, certs[0]
	t.mu.Unlock()
	if !same {
		t.log.Info("the cluster's CA bundle changed", "trusted", len(certs), "signs", certs[0].Subject.CommonName, "until", certs[0].NotAfter)
	}
	return nil
}

// IsSameCluster reports whether a server's certificate chain leads to one of the saved CAs, even if the CA has been
// rotated since.
func (p Paths) IsSameCluster(chain []*x509.Certificate) bool {
	_, certs, err := p.LoadCA()
	if err != nil || len(chain) == 0 {
		return false
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	for _, ca := range certs {
		pool := x509.NewCertPool()
		pool.AddCert(ca)
		// Verify at a time when both certificates are valid, because this checks identity, not expiry.
		at := pki.Within(ca, chain[0].NotBefore.Add(chain[0].NotAfter.Sub(chain[0].NotBefore)/2))
		if _, err := chain[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: intermediates, DNSName: pki.ServerName, CurrentTime: at}); err == nil {
			return true
		}
	}
	return false
}
