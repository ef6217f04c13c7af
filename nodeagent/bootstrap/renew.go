package bootstrap

import (
	"context"
	"crypto/tls"
	"log/slog"
	"math/rand/v2"
	"os"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// certCheckInterval is how often the certificate, its file and the clock are checked. Polling is used instead of a
	// timer because the wall clock can jump.
	certCheckInterval = 10 * time.Second
	// requestTimeout bounds one certificate request; after it a new one is made.
	requestTimeout = 5 * time.Minute
	minBackoff     = 5 * time.Second
	maxBackoff     = 5 * time.Minute
	// clockSkewRetryDelay is the delay after receiving a certificate that this host's clock already considers due for
	// renewal. An immediate retry would give the same result.
	clockSkewRetryDelay = time.Hour
	// maxWaitForCertValidity is the longest time to wait for a pending certificate to become valid.
	maxWaitForCertValidity = 24 * time.Hour
)

// renewal is the state of the Run loop. Delays use the monotonic clock.
type renewal struct {
	clockJumps      ClockJumpDetector
	jitter          float64
	lastRequest     time.Time     // when the last request ended
	retryDelay      time.Duration // delay until the next request
	notYetValidCert *issuedCert   // issued but not yet valid, while the current certificate still is
	certFileVersion fileVersion   // the certificate file when it was last read or written
	expiryLoggedAt  time.Time     // when the expiry of the certificate was last logged
}

// issuedCert is a certificate with the PEM content for its file.
type issuedCert struct {
	*tls.Certificate
	pem []byte
}

// certValidity is the state of a certificate at a given time, ordered from worst to best.
type certValidity int

const (
	certExpired certValidity = iota
	certNotYetValid
	certValid
)

func validityAt(c *tls.Certificate, now time.Time) certValidity {
	switch {
	case c == nil || now.After(c.Leaf.NotAfter):
		return certExpired
	case now.Before(c.Leaf.NotBefore):
		return certNotYetValid
	}
	return certValid
}

// shouldReplaceCert reports whether to use c instead of cur. A valid certificate is never replaced by an invalid one,
// because either the cluster's or this host's clock may be wrong and may be corrected at any time.
func shouldReplaceCert(c, cur *tls.Certificate, now time.Time) bool {
	a, b := validityAt(c, now), validityAt(cur, now)
	switch {
	case cur == nil || a > b:
		return true
	case a < b:
		return false
	case a == certNotYetValid:
		return c.Leaf.NotBefore.Before(cur.Leaf.NotBefore)
	case a == certExpired:
		return c.Leaf.NotAfter.After(cur.Leaf.NotAfter)
	}
	return true
}

// renewalTime returns when to renew a certificate: at 70 to 80% of its lifetime, with jitter so that nodes do not renew
// together.
func renewalTime(notBefore, notAfter time.Time, jitter float64) time.Time {
	life := notAfter.Sub(notBefore)
	return notBefore.Add(time.Duration(float64(life) * (0.7 + 0.1*jitter)))
}

// Run renews the certificate through client before it expires, and reloads it when `noded join` rewrites the file. It
// returns when ctx is done.
func (m *Manager) Run(ctx context.Context, client kubernetes.Interface) {
	m.jitter = rand.Float64()
	delay.Repeat(ctx, m.every, func() { m.reconcile(ctx, client) })
}

// reconcile reloads the certificate and renews it if it is due.
func (m *Manager) reconcile(ctx context.Context, client kubernetes.Interface) {
	if by := m.clockJumps.Check(m.now()); by != 0 {
		m.log.Info("the host's clock jumped; checking the certificate again", "signer", m.signer, "by", by.Round(time.Second))
		m.retryDelay, m.expiryLoggedAt = 0, time.Time{}
	}
	m.reloadCertFile()
	m.activatePendingCert()
	if !m.needsRenewal() {
		m.retryDelay = 0
		return
	}
	if m.retryDelay > 0 && time.Since(m.lastRequest) < m.retryDelay {
		return
	}
	err := m.renew(ctx, client)
	m.lastRequest = time.Now()
	switch {
	case ctx.Err() != nil:
	case err != nil:
		m.retryDelay = min(max(2*m.retryDelay, minBackoff), maxBackoff)
		m.Failures.Add(1)
		m.logRenewalError(ctx, err)
	case m.issuerChanged():
		m.retryDelay = caBundleRetryDelay // the leader has not loaded the new CA yet
	case m.needsRenewal():
		m.retryDelay = clockSkewRetryDelay
		if c, err := m.Certificate(); m.names != nil && err == nil && validityAt(c, m.now()) == certNotYetValid {
			// Clients may be rejecting this serving certificate, so retry sooner. A client certificate is known to
			// work, because it authenticated this request.
			m.retryDelay = maxBackoff
		}
		m.log.Warn("the validity period of the new certificate does not match this host's clock: one of the clocks is wrong, see `timedatectl` here and on the peers",
			"signer", m.signer, "now", m.now().UTC().Format(time.RFC3339), "retryIn", m.retryDelay)
	}
}

// needsRenewal reports whether a new certificate is needed.
func (m *Manager) needsRenewal() bool {
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	now := m.now()
	switch {
	case cur == nil || !m.covers(cur):
		return true
	case validityAt(cur, now) != certValid || m.issuerChanged():
		return true
	case m.notYetValidCert != nil && m.notYetValidCert.Leaf.NotBefore.Sub(now) < maxWaitForCertValidity:
		return false
	}
	return !now.Before(renewalTime(cur.Leaf.NotBefore, cur.Leaf.NotAfter, m.jitter))
}

// issuerChanged reports whether the certificate in use was signed by a CA other than the current signing CA.
func (m *Manager) issuerChanged() bool {
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	ca := m.issuer()
	return cur != nil && ca != nil && cur.Leaf.CheckSignatureFrom(ca) != nil
}

// logRenewalError logs why renewal failed. For an expired certificate, it logs at most once an hour.
func (m *Manager) logRenewalError(ctx context.Context, err error) {
	exp := m.Expiry()
	if exp.IsZero() || !m.now().After(exp) {
		m.log.Log(ctx, slog.LevelWarn, "certificate not renewed", "signer", m.signer, "expires", exp, "retryIn", m.retryDelay, "err", err)
		return
	}
	if !m.expiryLoggedAt.IsZero() && time.Since(m.expiryLoggedAt) < time.Hour {
		return
	}
	m.expiryLoggedAt = time.Now()
	msg := "the certificate has expired and cannot be renewed"
	if m.names == nil {
		msg = "the node's certificate has expired, so it cannot be renewed automatically: if this host's clock is right, run `noded join TOKEN@HOST` with a new token from `controld token --role node`"
	}
	m.log.Error(msg, "signer", m.signer, "ended", exp, "now", m.now().UTC().Format(time.RFC3339), "err", err)
}

// reloadCertFile loads a certificate that another process wrote, such as `noded join` after the previous certificate expired.
func (m *Manager) reloadCertFile() {
	s := statVersion(m.path)
	if s == m.certFileVersion || s == (fileVersion{}) {
		return
	}
	m.certFileVersion = s
	c, err := LoadPair(m.path)
	if err != nil {
		m.log.Warn("the certificate file changed and cannot be read; keeping the previous certificate", "err", err)
		return
	}
	if n, err := NodeName(c); err != nil || n != m.node {
		m.log.Warn("the certificate file now belongs to another node; keeping the previous certificate until noded restarts", "path", m.path, "node", n)
		return
	}
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	if cur != nil && (cur.Leaf.Equal(c.Leaf) || !shouldReplaceCert(c, cur, m.now())) {
		return
	}
	m.setCurrentCert(c)
	m.log.Info("reloaded the certificate", "signer", m.signer, "path", m.path, "expires", c.Leaf.NotAfter)
}

// activatePendingCert switches to the pending certificate once it is valid.
func (m *Manager) activatePendingCert() {
	if m.notYetValidCert == nil {
		return
	}
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	if !shouldReplaceCert(m.notYetValidCert.Certificate, cur, m.now()) {
		return
	}
	if err := m.saveAndUseCert(m.notYetValidCert); err != nil {
		m.log.Warn("cannot save the certificate; retrying", "signer", m.signer, "err", err)
	}
}

func (m *Manager) renew(ctx context.Context, client kubernetes.Interface) error {
	if m.ready != nil {
		if err := m.ready(ctx); err != nil {
			return err
		}
	}
	r := certificateRequest{signer: m.signer, node: m.node}
	if m.names != nil {
		dns, ips := m.names()
		r.dns = dns
		for _, ip := range ips {
			r.ips = append(r.ips, ip.AsSlice())
		}
	}
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	pair, err := request(rctx, client, r, func(s string) { m.log.Info(s) })
	if err != nil {
		return err
	}
	c, err := ParsePair(pair)
	if err != nil {
		return err
	}
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	if cur != nil && m.covers(cur) && !shouldReplaceCert(c, cur, m.now()) {
		if m.notYetValidCert == nil || c.Leaf.NotBefore.Before(m.notYetValidCert.Leaf.NotBefore) {
			m.notYetValidCert = &issuedCert{c, pair}
		}
		m.log.Warn("the new certificate is not valid by this host's clock; keeping the previous certificate", "signer", m.signer, "from", c.Leaf.NotBefore, "until", c.Leaf.NotAfter)
		return nil
	}
	if err := m.saveAndUseCert(&issuedCert{c, pair}); err != nil {
		return err
	}
	m.log.Info("certificate renewed", "signer", m.signer, "expires", c.Leaf.NotAfter)
	return nil
}

// saveAndUseCert writes the certificate to disk and starts using it.
func (m *Manager) saveAndUseCert(s *issuedCert) error {
	if err := writePair(m.path, s.pem); err != nil {
		return err
	}
	m.certFileVersion = statVersion(m.path)
	m.setCurrentCert(s.Certificate)
	return nil
}

func (m *Manager) setCurrentCert(c *tls.Certificate) {
	m.mu.Lock()
	m.cur = c
	m.mu.Unlock()
	m.notYetValidCert, m.jitter = nil, rand.Float64()
	if m.change != nil {
		m.change()
	}
}

// fileVersion is used to detect changes to a file. The zero value means that the file does not exist.
type fileVersion struct {
	modTime time.Time
	size    int64
}

func statVersion(path string) fileVersion {
	fi, err := os.Stat(path)
	if err != nil {
		return fileVersion{}
	}
	return fileVersion{fi.ModTime(), fi.Size()}
}
