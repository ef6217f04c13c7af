package hostclient

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/auth/operationsauth"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/pki"
)

const (
	// connectTimeout covers the TCP and TLS handshakes with a node.
	connectTimeout = 5 * time.Second
	maxErrorBytes  = 4 << 10
)

var (
	// ErrUnreachable means that no response arrived. The host may still have received the request.
	ErrUnreachable = errors.New("the host did not respond")
	// ErrUnsupported means that the host does not have the route. For that reason, handlers must not respond with
	// status 404, and the handlers of a node's operations routes must not respond with status 403.
	ErrUnsupported = errors.New("the host runs an earlier release without this feature")
)

// StatusError is a host's error response.
type StatusError struct {
	Code    int
	Message string
}

func (e *StatusError) Error() string { return e.Message }

// Client sends requests to peers and nodes with mutual TLS. It is safe for concurrent use. It reads the certificates
// for each connection, and uses no proxy and follows no redirect.
type Client struct {
	pki   pki.Dir
	peers http.RoundTripper
}

// New returns a client that authenticates as the peer that owns dir.
func New(dir pki.Dir) *Client { return &Client{pki: dir, peers: peerhttp.NewClient(dir).Transport} }

// Get decodes a JSON response of at most 8 MiB into out. The path may have a query.
func (c *Client) Get(ctx context.Context, host Host, path string, out any) error {
	return c.call(ctx, host, http.MethodGet, path, nil, out)
}

// Post sends in as JSON, and decodes the response like Get. Both in and out may be nil.
func (c *Client) Post(ctx context.Context, host Host, path string, in, out any) error {
	return c.call(ctx, host, http.MethodPost, path, in, out)
}

func (c *Client) call(ctx context.Context, host Host, method, path string, in, out any) error {
	response, err := c.Do(ctx, host, method, path, in)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	return peer.DecodeAnswer(response, out)
}

// Do sends a request, with in as its JSON body unless it is nil, and returns a response with a 2xx status. The caller
// must limit and close the response body. A failed request yields ErrUnreachable, ErrUnsupported or a *StatusError.
//
// A node authorizes paths below operationsauth.PathPrefix by itself. For its other paths, Do presents the API server's
// kubelet client certificate, which the node can authorize only while it reaches an API server.
func (c *Client) Do(ctx context.Context, host Host, method, path string, in any) (*http.Response, error) {
	if host.Address == "" {
		return nil, fmt.Errorf("%w: it has not reported an address", ErrUnreachable)
	}
	var body io.Reader
	if in != nil {
		encoded, err := json.Marshal(in)
		if err != nil {
			return nil, fmt.Errorf("encode the request: %w", err)
		}
		body = bytes.NewReader(encoded)
	}
	request, err := http.NewRequestWithContext(ctx, method, "https://host"+path, body)
	if err != nil {
		return nil, err
	}
	// A node writes its own address, so the address must not be parsed as part of a URL.
	request.Host = hostport.Join(host.Address, host.Port)
	request.URL.Host = request.Host
	request.Header.Set("Content-Type", "application/json")
	request.Close = true // A connection that is kept could be dead after a partition or a reboot.
	transport := c.peers
	if host.Role == RoleNode {
		if transport, err = c.nodeTransport(ctx, host.Name, path); err != nil {
			return nil, err
		}
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	if response.StatusCode/100 != 2 {
		defer response.Body.Close()
		return nil, responseError(response, path)
	}
	return response, nil
}

func responseError(response *http.Response, path string) error {
	// A node of an earlier release asks the API server about the operations certificate, which has no permissions.
	if response.StatusCode == http.StatusNotFound || response.StatusCode == http.StatusForbidden && operationsauth.IsRoute(path) {
		return ErrUnsupported
	}
	body, _ := io.ReadAll(io.LimitReader(response.Body, maxErrorBytes)) // A partial message is still useful.
	var refusal peer.Refusal
	if json.Unmarshal(body, &refusal) == nil && refusal.Error != "" {
		return &StatusError{Code: response.StatusCode, Message: refusal.Error}
	}
	return &StatusError{Code: response.StatusCode, Message: fmt.Sprintf("%s (HTTP status %d)", strings.TrimSpace(string(body)), response.StatusCode)}
}

// nodeTransport returns a transport for one request. It dials with ctx, so that no attempt outlives the request.
func (c *Client) nodeTransport(ctx context.Context, node, path string) (http.RoundTripper, error) {
	ca, err := c.pki.Authority()
	if err != nil {
		return nil, err
	}
	own, err := c.certificateFor(path, ca)
	if err != nil {
		return nil, fmt.Errorf("prepare the client certificate: %w", err)
	}
	dialer := &tls.Dialer{NetDialer: &net.Dialer{Timeout: connectTimeout, Control: limitSegmentSize}, Config: &tls.Config{
		MinVersion:           tls.VersionTLS12,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil },
		// VerifyConnection replaces the default verification. It checks the node's name instead of its address,
		// because an address can change or pass to another node.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if err := operationsauth.VerifyChain(state.PeerCertificates, ca.Pool(), x509.ExtKeyUsageServerAuth); err != nil {
				return err
			}
			if name := state.PeerCertificates[0].Subject.CommonName; name != "system:node:"+node {
				return fmt.Errorf("the server is %q, not node %s", name, node)
			}
			return nil
		},
	}}
	return &http.Transport{DisableKeepAlives: true, DialTLSContext: func(_ context.Context, network, address string) (net.Conn, error) {
		return dialer.DialContext(ctx, network, address)
	}}, nil
}

// limitSegmentSize keeps the packets of both directions small, so that a node can be diagnosed across an MTU mismatch.
func limitSegmentSize(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1024) // The default size usually works too.
	})
}

func (c *Client) certificateFor(path string, ca *pki.Authority) (tls.Certificate, error) {
	if !operationsauth.IsRoute(path) {
		files := c.pki.KubeletClient()
		return tls.LoadX509KeyPair(files.Cert, files.Key)
	}
	// The key exists only in memory, for one request. The default lifetime lets a node with a fast clock accept it.
	cert, key, err := ca.Issue(pki.Leaf{CommonName: operationsauth.CommonName, Client: true, Server: true}, pki.Within(ca.Cert, time.Now()))
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
