package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

const (
	// A request goes to the peer that answered last, after hedgeDelay to the others, and then to all of them every
	// resendInterval, because a peer may have forwarded it to a leader that has since been replaced.
	hedgeDelay     = 150 * time.Millisecond
	resendInterval = time.Second

	idleTimeout      = 3 * fencing.SyncInterval
	maxResponseBytes = 1 << 20
)

// Client sends requests to peers and witnesses. It uses HTTP/1.1, so that a request never waits behind another one on
// a dead connection, and it uses no proxy. It is safe for concurrent use.
type Client struct {
	credentials          *Credentials
	toPeers, toWitnesses *http.Transport
	lastPeer             atomic.Value // string
}

// NewClient returns a Client that takes the current credentials for each new connection.
func NewClient(credentials *Credentials) *Client {
	transport := func(config func(*snapshot) *tls.Config) *http.Transport {
		return &http.Transport{MaxIdleConnsPerHost: 1, IdleConnTimeout: idleTimeout, DisableCompression: true,
			DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: fencing.Duration}, Config: config(credentials.current.Load())}
				return dialer.DialContext(ctx, network, address)
			}}
	}
	return &Client{credentials: credentials, toPeers: transport((*snapshot).peerTLS), toWitnesses: transport((*snapshot).witnessTLS)}
}

// Peers returns the HOST:PORT of each known peer.
func (c *Client) Peers() []string { return slices.Clone(c.credentials.current.Load().peers) }

// Renew asks a witness to renew a lease, and reports whether it did.
func (c *Client) Renew(ctx context.Context, witness fencing.WitnessRef, lease string) (bool, error) {
	var answer fencing.RenewResponse
	server, err := post(ctx, c.toWitnesses, witness.Address, fencing.RenewRoute.Path, fencing.RenewRequest{Lease: lease, WitnessID: witness.ID}, &answer)
	if err != nil {
		return false, err
	}
	if server != bootstrap.UserPrefix+witness.Node {
		return false, fmt.Errorf("the certificate at this address belongs to %s", server)
	}
	return answer.Renewed, nil
}

// Sync returns the first successful answer of any peer. It fails when all attempts have failed.
func (c *Client) Sync(ctx context.Context, req fencing.SyncRequest) (fencing.SyncResponse, error) {
	all := c.Peers()
	if len(all) == 0 {
		return fencing.SyncResponse{}, peers.ErrNone
	}
	last, _ := c.lastPeer.Load().(string)
	if i := slices.Index(all, last); i > 0 {
		all[0], all[i] = all[i], all[0]
	}
	type result struct {
		peer   string
		answer fencing.SyncResponse
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results, pending := make(chan result), 0
	send := func(to []string) {
		pending += len(to)
		for _, peer := range to {
			go func() {
				r := result{peer: peer}
				_, r.err = post(ctx, c.toPeers, peer, fencing.SyncRoute.Path, req, &r.answer)
				select {
				case results <- r:
				case <-ctx.Done():
				}
			}()
		}
	}
	send(all[:1])
	next, hedged := all[1:], false
	timer := time.NewTimer(hedgeDelay)
	defer timer.Stop()
	var failure error
	for pending > 0 || !hedged {
		select {
		case <-ctx.Done():
			return fencing.SyncResponse{}, cmp.Or(failure, errors.New("no peer answered in time"))
		case <-timer.C:
			send(next)
			next, hedged = all, true
			timer.Reset(resendInterval)
		case r := <-results:
			if r.err == nil {
				c.lastPeer.Store(r.peer)
				return r.answer, nil
			}
			// A peer's own explanation is more useful than another peer's connection error.
			if pending--; !errors.As(failure, new(rejectionError)) {
				failure = fmt.Errorf("peer %s: %w", r.peer, r.err)
			}
			if !hedged {
				timer.Reset(0)
			}
		}
	}
	return fencing.SyncResponse{}, failure
}

// ReportSuspects sends the report to every peer, because any of them may be or become the leader.
func (c *Client) ReportSuspects(ctx context.Context, report fencing.SuspectReport) {
	var requests sync.WaitGroup
	for _, peer := range c.Peers() {
		requests.Go(func() {
			_, _ = post(ctx, c.toPeers, peer, fencing.SuspectsRoute.Path, report, nil) // The caller repeats the report.
		})
	}
	requests.Wait()
}

// rejectionError is a server's answer with an error status.
type rejectionError string

func (e rejectionError) Error() string { return string(e) }

// post returns the common name of the server's certificate. answer may be nil.
func post(ctx context.Context, transport *http.Transport, address, path string, request, answer any) (server string, err error) {
	body, err := json.Marshal(request)
	if err != nil {
		return "", err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+address+path, bytes.NewReader(body))
	if err != nil {
		return "", err
	}
	// The empty idempotency key is not sent. It makes net/http retry if the server has closed an idle connection.
	req.Header = http.Header{"Content-Type": {"application/json"}, "User-Agent": {"noded-fencing"}, "Idempotency-Key": nil}
	resp, err := transport.RoundTrip(req)
	if errors.Is(err, context.DeadlineExceeded) {
		return "", errors.New("no answer in time")
	}
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes)); err != nil {
		return "", err
	}
	if resp.StatusCode == http.StatusUnauthorized {
		transport.CloseIdleConnections() // They were opened with a certificate that may have been replaced.
	}
	if resp.StatusCode/100 != 2 {
		var explanation struct{ Error, Message string }
		_ = json.Unmarshal(body, &explanation) // Other answers are plain text.
		return "", rejectionError(fmt.Sprintf("%s: %.300s", resp.Status, cmp.Or(explanation.Error, explanation.Message, string(bytes.TrimSpace(body)))))
	}
	if answer != nil {
		err = json.Unmarshal(body, answer)
	}
	return resp.TLS.PeerCertificates[0].Subject.CommonName, err
}
