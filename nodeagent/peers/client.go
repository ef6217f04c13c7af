package peers

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"k8s.io/client-go/rest"
)

const (
	// ServerName is the name every peer's certificate carries.
	ServerName = "kubernetes"
	// PingAfter is how long a connection may be quiet before it is pinged.
	PingAfter = 2 * time.Second
	// PingTimeout is how long the answer to a ping may take: longer than a busy
	// peer stalls, since a cut connection is noticed sooner, by its kernel.
	PingTimeout = 30 * time.Second
	// SkippedCheckDelay is how long Run postpones a periodic check that ClientConfig.SkipCheck lets it omit.
	SkippedCheckDelay = 5 * time.Second
	// probeTimeout bounds one look at a peer's /readyz.
	probeTimeout = 3 * time.Second
	// probeEvery bounds how often failing requests make the Set look.
	probeEvery = 2 * time.Second
)

// Client is HTTP over a Set. It owns the connections; Config gives the
// Kubernetes clients made of it their transport.
type Client struct {
	set       *Set
	log       *slog.Logger
	transport *http.Transport
	wrapped   http.RoundTripper // transport, inside ClientConfig.Wrap
	prober    *prober
	pacer     pacer

	skipCheck     func(skipped int) bool
	skippedChecks int // used only by Run

	mu           sync.Mutex
	probing      bool
	probed       time.Time
	suspicions   *rate.Limiter
	checkBackoff checkBackoff
}

// ClientConfig is what NewClient needs.
type ClientConfig struct {
	Set *Set
	// Roots verify the peers' certificates, which must name ServerName. They are asked
	// for at each connection.
	Roots func() *x509.CertPool
	// Certificate gives the client certificate for a new connection; nil for none.
	Certificate func() (*tls.Certificate, error)
	Logger      *slog.Logger
	// SkipCheck reports whether Run may omit a periodic check, given the number that it has omitted in a row. Optional.
	SkipCheck func(skipped int) bool
	// Wrap can serve requests in another way. The Client paces them and reacts to their errors as usual. Optional.
	Wrap func(http.RoundTripper) http.RoundTripper
}

// NewClient makes a Client. It opens no connection.
func NewClient(c ClientConfig) *Client {
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	tc := &tls.Config{ServerName: ServerName, MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}}
	if c.Certificate != nil {
		tc.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			crt, err := c.Certificate()
			if err != nil || crt == nil {
				return &tls.Certificate{}, err
			}
			return crt, nil
		}
	}
	handshake := func(ctx context.Context, raw net.Conn) (net.Conn, error) {
		t, began := tls.Client(raw, trusting(tc, c.Roots)), time.Now()
		err := t.HandshakeContext(ctx)
		c.Logger.Debug("TLS handshake with an API peer", "peer", raw.RemoteAddr(), "took", time.Since(began), "err", err)
		return t, err
	}
	var dials sharedDial
	client := &Client{
		set: c.Set, log: c.Logger, skipCheck: c.SkipCheck, suspicions: newProbeLimiter(),
		prober: &prober{handshake: handshake},
		transport: &http.Transport{
			DialContext: c.Set.DialContext,
			// The handshake is part of finding a peer that answers.
			DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return dials.do(ctx, func() (net.Conn, error) { return c.Set.dial(ctx, handshake) })
			},
			// With HTTP/2, this makes all waiting requests share one dial. A full connection still gets a successor.
			MaxConnsPerHost:       1,
			TLSClientConfig:       tc.Clone(),
			ForceAttemptHTTP2:     true,
			ExpectContinueTimeout: time.Second,
			HTTP2:                 &http.HTTP2Config{SendPingTimeout: PingAfter, PingTimeout: PingTimeout},
		},
	}
	if client.wrapped = client.transport; c.Wrap != nil {
		client.wrapped = c.Wrap(client.transport)
	}
	return client
}

// trusting is c with the authorities that are trusted now.
func trusting(c *tls.Config, roots func() *x509.CertPool) *tls.Config {
	c = c.Clone()
	if roots != nil {
		c.RootCAs = roots()
	}
	return c
}

// Config is a client configuration that goes to whichever peer answers. Set
// BearerToken on a copy to authenticate by token.
func (c *Client) Config(userAgent string) *rest.Config {
	return &rest.Config{
		Host:          "https://" + ServerName,
		UserAgent:     userAgent,
		Transport:     c,
		QPS:           50,
		Burst:         100,
		ContentConfig: rest.ContentConfig{ContentType: "application/vnd.kubernetes.protobuf", AcceptContentTypes: "application/vnd.kubernetes.protobuf,application/json"},
	}
}

// RoundTrip sends one request. An answer or error that speaks for a peer that
// cannot serve makes the Set look at its health.
func (c *Client) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := c.pacer.roundTrip(c.wrapped, r)
	switch {
	case err != nil && r.Context().Err() == nil:
		c.suspect()
		return nil, err // unwrapped: client-go looks for its causes by value
	case err == nil && (resp.StatusCode == http.StatusInternalServerError || resp.StatusCode == http.StatusServiceUnavailable || resp.StatusCode == http.StatusGatewayTimeout):
		c.suspect()
	}
	return resp, err
}

// suspect starts at most one look at the current peer's health at a time.
func (c *Client) suspect() {
	if len(c.set.Candidates()) < 2 {
		return // There is no peer to switch to, and the check could reconnect after CloseConnections.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.probing || time.Since(c.probed) < probeEvery || c.checkBackoff.active() || !c.suspicions.Allow() {
		return
	}
	c.probing = true
	go func() {
		c.check(context.Background(), c.set.Serving())
		c.mu.Lock()
		c.probing, c.probed = false, time.Now()
		c.mu.Unlock()
	}()
}

// Run looks at the current peer's health every period until ctx ends, beside the
// looks that failing requests cause. A period of 15 s costs a peer one small
// request per node in that time. Run also leaves a peer that has stopped answering.
func (c *Client) Run(ctx context.Context, period time.Duration) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.leaveSilentPeers(ctx) })
	t := time.NewTicker(period)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			t.Reset(period)
			c.checkPeriodically(ctx)
			c.set.retrySave()
			if c.skippedChecks > 0 {
				t.Reset(SkippedCheckDelay)
			}
		}
	}
}

// CloseConnections closes every connection, so that the next request makes a new
// handshake.
func (c *Client) CloseConnections() {
	c.transport.CloseIdleConnections()
	c.set.CloseConnections()
	c.prober.close()
}
