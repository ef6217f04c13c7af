package certs

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// renewInterval is the interval between checks of this peer's certificates. It is short so that certificates issued under
// a wrong clock are replaced soon after the clock is corrected.
const renewInterval = time.Minute

// Host manages the certificates of this peer. It uses only the PKI directory, so it works before Raft has started.
type Host struct {
	PKI      pki.Dir
	Identity peer.Identity
	Log      *slog.Logger
}

// Ensure issues the certificates that are missing or due for renewal. If a CA has expired, the existing certificates
// are kept, so that the peers can still authenticate each other and rotate the CA.
func (h Host) Ensure() error {
	svc, err := h.Identity.Cluster.FirstServiceIP()
	if err != nil {
		return err
	}
	names := pki.Host{Name: h.Identity.Name, ID: h.Identity.ID, ServiceIP: svc, Addresses: []net.IP{net.ParseIP(h.Identity.Address)}}
	if v := net.ParseIP(h.Identity.Cluster.VIP); v != nil {
		names.Addresses = append(names.Addresses, v)
	}
	settings, err := security.Load(filepath.Dir(string(h.PKI)))
	if err != nil {
		return err
	}
	names.Hardened = settings.Hardened()
	made, err := pki.EnsureHost(h.PKI, names, time.Now())
	if len(made) > 0 {
		h.Log.Info("issued certificates", "names", made)
	}
	if errors.Is(err, pki.ErrEnded) {
		h.Log.Warn("cannot renew certificates", "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("certificates of this peer: %w", err)
	}
	return nil
}

// Renew renews the certificates when they are due, until ctx is cancelled. Servers reload them for each connection.
func (h Host) Renew(ctx context.Context) error {
	t := time.NewTicker(renewInterval)
	defer t.Stop()
	lastError := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		err := h.Ensure()
		switch {
		case err == nil:
			lastError = ""
		case err.Error() != lastError:
			lastError = err.Error()
			h.Log.Error("cannot renew certificates; retrying every minute", "error", err)
		}
	}
}

// MutualTLS returns the server and client configurations for mutual TLS, given a key pair and the path of a CA file.
func MutualTLS(f pki.Files, ca string) (server, client *tls.Config, err error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, nil, fmt.Errorf("load certificate: %w", err)
	}
	pem, err := os.ReadFile(ca)
	if err != nil {
		return nil, nil, fmt.Errorf("read CA: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, nil, fmt.Errorf("%s holds no certificate", ca)
	}
	server = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: pool}
	client = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, RootCAs: pool}
	return server, client, nil
}

// PeerTLS returns the TLS configurations for Raft connections. They tolerate an expired or not yet valid peer CA,
// because the peers must connect in order to rotate it: the current time is clamped to the CA's validity period.
func (h Host) PeerTLS() (server, client *tls.Config, err error) {
	server, client, err = MutualTLS(h.PKI.Peer(), h.PKI.PeerCACert())
	if err != nil {
		return nil, nil, err
	}
	b, err := os.ReadFile(h.PKI.PeerCACert())
	if err != nil {
		return nil, nil, fmt.Errorf("read CA: %w", err)
	}
	ca, err := pki.ParseCert(b)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", h.PKI.PeerCACert(), err)
	}
	within := func() time.Time { return pki.Within(ca, time.Now()) }
	server.Time, client.Time = within, within
	return server, client, nil
}

// FirstExpiry returns the earliest expiry time of this peer's certificates.
func (h Host) FirstExpiry() time.Time {
	certs, err := h.PKI.Certificates()
	if err != nil {
		return time.Time{} // the renewal loop logs this error
	}
	var first time.Time
	for _, c := range certs {
		if first.IsZero() || c.Ends.Before(first) {
			first = c.Ends
		}
	}
	return first
}
