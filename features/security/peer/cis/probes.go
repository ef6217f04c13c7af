package cis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	// probeUser is the name in the client certificates of probes. It has no role bindings.
	probeUser    = "system:tripod:cis-audit"
	probeTimeout = 10 * time.Second
)

// verification is the result of an active test. The zero value is a failure, so that a missing result cannot pass.
type verification struct {
	OK    bool   `json:"ok"`
	Error string `json:"error,omitempty"`
}

func verified(err error) verification {
	if err != nil {
		return verification{Error: err.Error()}
	}
	return verification{OK: true}
}

// probeCredentials are short-lived client certificates for probeUser. Their keys exist only in memory.
type probeCredentials struct {
	roots        *x509.CertPool  // the cluster's CAs
	unprivileged tls.Certificate // signed by the cluster CA
	untrusted    tls.Certificate // signed by a CA that nothing trusts
}

func newProbeCredentials(dir pki.Dir) (c probeCredentials, err error) {
	clusterCA, err := dir.Authority()
	if err != nil {
		return c, err
	}
	c.roots = clusterCA.Pool()
	if c.unprivileged, err = issueProbeCertificate(clusterCA); err != nil {
		return c, err
	}
	otherCA, err := pki.NewAuthority(probeUser+"-ca", time.Now())
	if err != nil {
		return c, err
	}
	c.untrusted, err = issueProbeCertificate(otherCA)
	return c, err
}

func issueProbeCertificate(ca *pki.Authority) (tls.Certificate, error) {
	cert, key, err := ca.Issue(pki.Leaf{CommonName: probeUser, Client: true, Lifetime: time.Hour, Backdate: time.Hour}, time.Now())
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("issue a client certificate for the audit: %w", err)
	}
	return tls.X509KeyPair(cert, key)
}

// endpoint is a TLS port of the cluster.
type endpoint struct {
	address    string // host:port
	serverName string
	roots      *x509.CertPool
}

// tlsConfig presents cert even if the server asks for another issuer. The zero value presents no certificate.
func (e endpoint) tlsConfig(cert tls.Certificate) *tls.Config {
	return &tls.Config{
		RootCAs: e.roots, ServerName: e.serverName, MinVersion: tls.VersionTLS12,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil },
	}
}

func (e endpoint) dial(ctx context.Context, config *tls.Config) (*tls.Conn, error) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: probeTimeout}, Config: config}
	conn, err := dialer.DialContext(ctx, "tcp", e.address)
	if err != nil {
		return nil, err
	}
	return conn.(*tls.Conn), nil
}

// get sends one request on a new connection, and follows no redirect.
func (e endpoint) get(ctx context.Context, path string, cert tls.Certificate) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+e.address+path, nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{
		Timeout:       probeTimeout,
		Transport:     &http.Transport{TLSClientConfig: e.tlsConfig(cert), DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return client.Do(request)
}

// servingChain returns the certificates that the server presents, if they verify.
func (e endpoint) servingChain(ctx context.Context, cert tls.Certificate) ([]*x509.Certificate, error) {
	conn, err := e.dial(ctx, e.tlsConfig(cert))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates, nil
}

// isTLSAlert reports whether the server refused the handshake, as opposed to being unreachable.
func isTLSAlert(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "remote error"
}

// verifyStrongCiphers offers the server only cipher suites that lack forward secrecy or authenticated encryption, and
// returns nil if it refuses them. TLS 1.3 has no such suites.
func (e endpoint) verifyStrongCiphers(ctx context.Context) error {
	config := e.tlsConfig(tls.Certificate{})
	config.MinVersion, config.MaxVersion = tls.VersionTLS10, tls.VersionTLS12
	for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
		aead := strings.Contains(suite.Name, "_GCM_") || strings.Contains(suite.Name, "_POLY1305")
		if !aead || strings.HasPrefix(suite.Name, "TLS_RSA_") {
			config.CipherSuites = append(config.CipherSuites, suite.ID)
		}
	}
	conn, err := e.dial(ctx, config)
	if isTLSAlert(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot test the cipher suites: %w", err)
	}
	defer conn.Close()
	return fmt.Errorf("the server accepted %s", tls.CipherSuiteName(conn.ConnectionState().CipherSuite))
}

// verifyRefused returns nil if the server ends a handshake in which the client presents cert.
func (e endpoint) verifyRefused(ctx context.Context, cert tls.Certificate, description string) error {
	conn, err := e.dial(ctx, e.tlsConfig(cert))
	if err == nil {
		defer conn.Close()
		// In TLS 1.3, the server's refusal arrives after the client has completed the handshake.
		if err = conn.SetReadDeadline(time.Now().Add(probeTimeout)); err == nil {
			_, err = conn.Read(make([]byte, 1))
		}
		if !isTLSAlert(err) {
			return fmt.Errorf("the server did not refuse a client with %s", description)
		}
	}
	if !isTLSAlert(err) {
		return fmt.Errorf("cannot test a client with %s: %w", description, err)
	}
	return nil
}

// httpsProbe holds the responses of the Kubernetes API or a kubelet API to a request that needs permissions.
type httpsProbe struct {
	// These are the HTTP status codes for each kind of client.
	Anonymous    int `json:"anonymous"`
	Untrusted    int `json:"untrusted"`
	Unprivileged int `json:"unprivileged"`

	StrongCiphers verification `json:"strongCiphers"`
}

func probeHTTPS(ctx context.Context, e endpoint, path string, c probeCredentials) (httpsProbe, error) {
	var p httpsProbe
	for status, cert := range map[*int]tls.Certificate{&p.Anonymous: {}, &p.Untrusted: c.untrusted, &p.Unprivileged: c.unprivileged} {
		response, err := e.get(ctx, path, cert)
		if err != nil {
			return p, err
		}
		*status = response.StatusCode
		response.Body.Close()
	}
	p.StrongCiphers = verified(e.verifyStrongCiphers(ctx))
	return p, nil
}

// mutualTLSProbe holds the results of handshakes with the etcd port or the Raft port.
type mutualTLSProbe struct {
	Disabled           bool         `json:"disabled,omitempty"`
	ServingCertificate verification `json:"servingCertificate"`
	RequiresClientCert verification `json:"requiresClientCert"`
	RefusesClusterCA   verification `json:"refusesClusterCA"`
}

func probeMutualTLS(ctx context.Context, address, serverName, caFile string, client pki.Files, c probeCredentials) mutualTLSProbe {
	roots, caErr := loadPool(caFile)
	cert, certErr := tls.LoadX509KeyPair(client.Cert, client.Key)
	if v := verified(errors.Join(caErr, certErr)); !v.OK {
		return mutualTLSProbe{ServingCertificate: v, RequiresClientCert: v, RefusesClusterCA: v}
	}
	e := endpoint{address: address, serverName: serverName, roots: roots}
	_, servingErr := e.servingChain(ctx, cert)
	clientErr := e.verifyRefused(ctx, tls.Certificate{}, "no certificate")
	if clientErr == nil {
		clientErr = e.verifyRefused(ctx, c.untrusted, "a certificate of an unknown CA")
	}
	return mutualTLSProbe{
		ServingCertificate: verified(servingErr),
		RequiresClientCert: verified(clientErr),
		RefusesClusterCA:   verified(e.verifyRefused(ctx, c.unprivileged, "a certificate of the cluster CA")),
	}
}

func loadPool(path string) (*x509.CertPool, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("%s holds no certificate", path)
	}
	return pool, nil
}

// verifyChain verifies the first certificate of a non-empty chain.
func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) error {
	intermediates := x509.NewCertPool()
	for _, cert := range chain[1:] {
		intermediates.AddCert(cert)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{usage}})
	return err
}
