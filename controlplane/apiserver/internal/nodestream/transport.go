package nodestream

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/transport"
)

const handshakeTimeout = 10 * time.Second

// The keepalive probes end a stream about 30 s after its node has lost power.
var dialer = &net.Dialer{Timeout: 30 * time.Second, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}}

// Transports keeps the adapted transports in client-go's cache, which holds them weakly.
type Transports []http.RoundTripper

// Files are the paths of the cluster CA and of the API server's client certificate for nodes.
type Files struct{ CertFile, KeyFile, CAFile string }

// AdaptTransports changes the transports that upstream will use to reach nodes. Upstream builds them from the same files
// and offers no hook, but client-go returns the same cached transport for equal configurations. Call it before the API
// server is built, and keep the result until then.
func AdaptTransports(files Files) (Transports, error) {
	var all Transports
	for _, c := range []transport.TLSConfig{
		{CAFile: files.CAFile},
		{Insecure: true}, // for kubectl logs --insecure-skip-tls-verify-backend
	} {
		c.CertFile, c.KeyFile, c.ReloadTLSFiles = files.CertFile, files.KeyFile, true
		shared, err := transport.New(&transport.Config{TLS: c})
		if err != nil {
			return nil, fmt.Errorf("transport to nodes: %w", err)
		}
		if err := configureNodeTransport(shared, files); err != nil {
			return nil, err
		}
		all = append(all, shared)
	}
	return all, nil
}

func configureNodeTransport(rt http.RoundTripper, files Files) error {
	t, ok := rt.(*http.Transport)
	if !ok {
		if wrapper, ok := rt.(utilnet.RoundTripperWrapper); ok {
			return configureNodeTransport(wrapper.WrappedRoundTripper(), files)
		}
		return fmt.Errorf("transport to nodes: unknown type %T", rt)
	}
	t.Proxy = nil // a site's HTTP proxy is for destinations outside the cluster
	// Each request gets a connection of its own, with the certificate of that moment, so no connection has to be closed
	// when the certificate changes. client-go closes only those that its own dialer made.
	t.DialContext, t.DisableKeepAlives = dialer.DialContext, true
	t.TLSNextProto, t.Protocols = map[string]func(string, *tls.Conn) http.RoundTripper{}, new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	t.TLSClientConfig.NextProtos = []string{"http/1.1"}
	var lastGood atomic.Pointer[tls.Certificate]
	t.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
		if err == nil {
			lastGood.Store(&pair)
		}
		if cert := lastGood.Load(); cert != nil { // a renewal replaces the two files one after the other
			return cert, nil
		}
		return nil, err
	}
	base := t.TLSClientConfig.Clone()
	t.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dialTLS(ctx, network, address, base.Clone(), files.CAFile)
		if err != nil {
			return nil, err
		}
		return detectTruncation(ctx, conn), nil
	}
	return nil
}

func dialTLS(ctx context.Context, network, address string, conf *tls.Config, caFile string) (net.Conn, error) {
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return nil, fmt.Errorf("read the cluster CA: %w", err)
	}
	if conf.RootCAs = x509.NewCertPool(); !conf.RootCAs.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("%s holds no certificate", caFile)
	}
	if conf.ServerName, _, err = net.SplitHostPort(address); err != nil {
		return nil, err
	}
	raw, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return conn, nil
}
