package bootstrap

import (
	"context"
	"crypto/tls"
	"log/slog"
	"math/rand/v2"
	"os"
	"time"

	"k8s.io/client-go/kubernetes"
)

const (
	// lookEvery is how often the certificate, its file and the clock are looked
	// at. Nothing waits for a time of the wall clock: that may be set meanwhile.
	lookEvery = 10 * time.Second
	// requestTimeout bounds one certificate request; after it a new one is made.
	requestTimeout = 5 * time.Minute
	minBackoff     = 5 * time.Second
	maxBackoff     = 5 * time.Minute
	// sameAgain is the pause after a certificate that is of another time than
	// this host's clock: the next would be no better.
	sameAgain = time.Hour
	// soon is how long a certificate may be waited for that is not valid yet.
	soon = 24 * time.Hour
)

// renewal is what Run remembers. Pauses are measured by the monotonic clock.
type renewal struct {
	jumps  Jumps
	jitter float64
	asked  time.Time     // when the last request ended
	pause  time.Duration // until the next one
	next   *signed       // got, and not valid yet while the one in use is
	seen   stamp         // of the file as it was last read or written
	said   time.Time     // when it was last said that the certificate has ended
}

// signed is a certificate with the PEM that its file is to hold.
type signed struct {
	*tls.Certificate
	pem []byte
}

// state is what a clock says of a certificate.
type state int

const (
	ended state = iota
	notYet
	valid
)

func stateOf(c *tls.Certificate, now time.Time) state {
	switch {
	case c == nil || now.After(c.Leaf.NotAfter):
		return ended
	case now.Before(c.Leaf.NotBefore):
		return notYet
	}
	return valid
}

// better tells whether to use c in place of cur. A certificate that is valid is
// never given up for one that is not: the clock that is wrong may be the
// cluster's or this host's, and both may be set right any minute.
func better(c, cur *tls.Certificate, now time.Time) bool {
	a, b := stateOf(c, now), stateOf(cur, now)
	switch {
	case cur == nil || a > b:
		return true
	case a < b:
		return false
	case a == notYet:
		return c.Leaf.NotBefore.Before(cur.Leaf.NotBefore)
	case a == ended:
		return c.Leaf.NotAfter.After(cur.Leaf.NotAfter)
	}
	return true
}

// renewAt is when a certificate is to be replaced: at 70 to 80 % of its life,
// not at the same moment on every node.
func renewAt(notBefore, notAfter time.Time, jitter float64) time.Time {
	life := notAfter.Sub(notBefore)
	return notBefore.Add(time.Duration(float64(life) * (0.7 + 0.1*jitter)))
}

// Run keeps the certificate until ctx ends: renews it in time, and takes up one
// that `noded join` wrote. client is asked to sign.
func (m *Manager) Run(ctx context.Context, client kubernetes.Interface) {
	m.jitter = rand.Float64()
	for {
		m.look(ctx, client)
		if !sleep(ctx, m.every) {
			return
		}
	}
}

// look does what is due now.
func (m *Manager) look(ctx context.Context, client kubernetes.Interface) {
	if by := m.jumps.Look(m.now()); by != 0 {
		m.log.Info("the clock of this host was set: looking at the certificate again", "signer", m.signer, "by", by.Round(time.Second))
		m.pause, m.said = 0, time.Time{}
	}
	m.reread()
	m.takeNext()
	if !m.due() {
		m.pause = 0
		return
	}
	if m.pause > 0 && time.Since(m.asked) < m.pause {
		return
	}
	err := m.renew(ctx, client)
	m.asked = time.Now()
	switch {
	case ctx.Err() != nil:
	case err != nil:
		m.pause = min(max(2*m.pause, minBackoff), maxBackoff)
		m.Failures.Add(1)
		m.complain(ctx, err)
	case m.superseded():
		m.pause = trustRetry // the peer that leads has not taken up the new authority yet
	case m.due():
		m.pause = sameAgain
		if c, err := m.Certificate(); m.names != nil && err == nil && stateOf(c, m.now()) == notYet {
			// Perhaps nobody takes it. (A client's was taken just now.)
			m.pause = maxBackoff
		}
		m.log.Warn("the certificate that the cluster has just signed is of another time than this host's clock: one of the clocks is wrong, see `timedatectl` here and on the peers",
			"signer", m.signer, "now", m.now().UTC().Format(time.RFC3339), "retryIn", m.pause)
	}
}

// due tells whether a new certificate is needed.
func (m *Manager) due() bool {
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	now := m.now()
	switch {
	case cur == nil || !m.covers(cur):
		return true
	case stateOf(cur, now) != valid || m.superseded():
		return true
	case m.next != nil && m.next.Leaf.NotBefore.Sub(now) < soon:
		return false
	}
	return !now.Before(renewAt(cur.Leaf.NotBefore, cur.Leaf.NotAfter, m.jitter))
}

// superseded tells whether another authority signs now than that which signed the
// certificate in use.
func (m *Manager) superseded() bool {
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	ca := m.issuer()
	return cur != nil && ca != nil && cur.Leaf.CheckSignatureFrom(ca) != nil
}

// complain says why the certificate is not renewed; of one that has ended, once
// an hour.
func (m *Manager) complain(ctx context.Context, err error) {
	exp := m.Expiry()
	if exp.IsZero() || !m.now().After(exp) {
		m.log.Log(ctx, slog.LevelWarn, "certificate not renewed", "signer", m.signer, "expires", exp, "retryIn", m.pause, "err", err)
		return
	}
	if !m.said.IsZero() && time.Since(m.said) < time.Hour {
		return
	}
	m.said = time.Now()
	msg := "the certificate has ended and is not renewed"
	if m.names == nil {
		msg = "the node's certificate has ended, so it can no longer ask for one by itself: if this host's clock is right, run `noded join TOKEN@HOST` with a new line from `controld token --role node`"
	}
	m.log.Error(msg, "signer", m.signer, "ended", exp, "now", m.now().UTC().Format(time.RFC3339), "err", err)
}

// reread takes up a certificate that somebody else wrote: `noded join`, after the
// one in use had ended.
func (m *Manager) reread() {
	s := fileStamp(m.path)
	if s == m.seen || s == (stamp{}) {
		return
	}
	m.seen = s
	c, err := LoadPair(m.path)
	if err != nil {
		m.log.Warn("the file of the certificate changed and cannot be read; the one before stays in use", "err", err)
		return
	}
	if n, err := NodeName(c); err != nil || n != m.node {
		m.log.Warn("the file of the certificate has another node's now; the one before stays in use until noded is restarted", "path", m.path, "node", n)
		return
	}
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	if cur != nil && (cur.Leaf.Equal(c.Leaf) || !better(c, cur, m.now())) {
		return
	}
	m.use(c)
	m.log.Info("took up another certificate", "signer", m.signer, "path", m.path, "expires", c.Leaf.NotAfter)
}

// takeNext uses the certificate that was not valid yet once it is.
func (m *Manager) takeNext() {
	if m.next == nil {
		return
	}
	m.mu.Lock()
	cur := m.cur
	m.mu.Unlock()
	if !better(m.next.Certificate, cur, m.now()) {
		return
	}
	if err := m.keep(m.next); err != nil {
		m.log.Warn("certificate not kept, will try again", "signer", m.signer, "err", err)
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
	if cur != nil && m.covers(cur) && !better(c, cur, m.now()) {
		if m.next == nil || c.Leaf.NotBefore.Before(m.next.Leaf.NotBefore) {
			m.next = &signed{c, pair}
		}
		m.log.Warn("the new certificate is not valid by this host's clock, the one before stays in use", "signer", m.signer, "from", c.Leaf.NotBefore, "until", c.Leaf.NotAfter)
		return nil
	}
	if err := m.keep(&signed{c, pair}); err != nil {
		return err
	}
	m.log.Info("certificate renewed", "signer", m.signer, "expires", c.Leaf.NotAfter)
	return nil
}

// keep writes the certificate and uses it.
func (m *Manager) keep(s *signed) error {
	if err := writePair(m.path, s.pem); err != nil {
		return err
	}
	m.seen = fileStamp(m.path)
	m.use(s.Certificate)
	return nil
}

func (m *Manager) use(c *tls.Certificate) {
	m.mu.Lock()
	m.cur = c
	m.mu.Unlock()
	m.next, m.jitter = nil, rand.Float64()
	if m.change != nil {
		m.change()
	}
}

// stamp tells whether a file was written since; the zero value is no file.
type stamp struct {
	at   time.Time
	size int64
}

func fileStamp(path string) stamp {
	fi, err := os.Stat(path)
	if err != nil {
		return stamp{}
	}
	return stamp{fi.ModTime(), fi.Size()}
}

func sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}
