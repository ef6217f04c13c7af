package hostclient

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// Client sends requests to peers and nodes with mutual TLS. It is safe for concurrent use. It reads the certificates
// for each connection, and uses no proxy.
type Client struct {
	// Peers is for frequent requests to the peers' API URLs, with hostapi.Endpoint. It reuses its connections.
	Peers *http.Client

	pki pki.Dir
}

// New returns a client that authenticates as the peer that owns dir.
func New(dir pki.Dir) *Client { return &Client{Peers: newPeerClient(dir, idleTimeout), pki: dir} }

// PeersWithTimeout returns a client like Peers that waits at least timeout for a response. TCP keepalives still detect
// a peer that has lost power.
func (c *Client) PeersWithTimeout(timeout time.Duration) *http.Client {
	if timeout <= idleTimeout {
		return c.Peers
	}
	return newPeerClient(c.pki, timeout)
}

// TargetFunc is the type of Client.Target.
type TargetFunc func(Host) hostapi.Target

// Target returns a target that follows no redirect. It opens a connection for each request, because one that is kept
// could be dead after a partition or a reboot.
func (c *Client) Target(host Host) hostapi.Target { return target{pki: c.pki, host: host} }

type target struct {
	pki  pki.Dir
	host Host
}

func (t target) Send(route hostapi.Spec, r *http.Request) (*http.Response, error) {
	if t.host.Address == "" {
		return nil, fmt.Errorf("%w: it has not reported an address", hostapi.ErrUnreachable)
	}
	// A node writes its own address, so the address must not be parsed as part of a URL.
	r.URL.Scheme, r.URL.Host = "https", hostport.Join(t.host.Address, t.host.Port)
	r.Close = true
	transport, err := t.transport(r.Context(), route)
	if err != nil {
		return nil, err
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", hostapi.ErrUnreachable, err)
	}
	// kubelet asks the API server about the operations certificate, which has no permissions. For that reason, no
	// operations route of noded may respond with status 403.
	if isOperationsRoute(route) && response.StatusCode == http.StatusForbidden {
		_ = response.Body.Close()
		return nil, hostapi.ErrUnsupported
	}
	return response, nil
}

func (t target) transport(ctx context.Context, route hostapi.Spec) (http.RoundTripper, error) {
	if t.host.Role == RoleNode {
		return nodeTransport(ctx, t.pki, t.host.Name, route)
	}
	return newPeerClient(t.pki, idleTimeout).Transport, nil
}
