//go:build cluster

package security

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/test/harness/access"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// credential is what an identity presents to host 1. The zero value is anonymous.
type credential struct {
	bearer      string
	certificate tls.Certificate
	header      http.Header
}

func joinTokenCredential(t *testing.T, line string) credential {
	t.Helper()
	token, _, err := jointoken.Parse(line)
	testbed.Must(t, err)
	return credential{bearer: token.Bearer()}
}

func certificateCredential(t *testing.T, certPEM, keyPEM []byte) credential {
	t.Helper()
	certificate, err := tls.X509KeyPair(certPEM, keyPEM)
	testbed.Must(t, err)
	return credential{certificate: certificate}
}

// tlsConfig sends the certificate whichever CAs the server asks for. It does not verify the server, because the ports have
// different CAs and the tests are about the client's identity.
func (c credential) tlsConfig() *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.certificate, nil }}
}

// dialListener connects to host 1 from the switch, or from the host itself if the address is local to it.
func dialListener(ctx context.Context, network, address string) (conn net.Conn, err error) {
	if strings.HasPrefix(address, bed.Host(1).Addr()+":") {
		return bed.Fleet.Dial(ctx, network, address)
	}
	err = bed.Fleet.Inside(bed.Host(1).Name(), func() (err error) {
		conn, err = (&net.Dialer{FallbackDelay: -1}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// requestBodies holds the bodies that routes need before they decide about access.
var requestBodies = map[string]string{
	membershipapi.JoinPath:  `{"id": "1234", "name": "candidate", "address": "192.0.2.7", "peerPort": 2380}`,
	jointoken.DiscoveryPath: `{"tokenID": "abcdef"}`,
}

// httpStatus returns the status of a request, and the body of an error response. It returns 0 if there is no response.
func (c credential) httpStatus(t *testing.T, method, server, path string) (int, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, server+path, strings.NewReader(requestBodies[path]))
	testbed.Must(t, err)
	request.Header.Set(peer.JoinKubernetesHeader, kubeversion.Built.String())
	if c.bearer != "" {
		request.Header.Set("Authorization", "Bearer "+c.bearer)
	}
	maps.Copy(request.Header, c.header)
	response, err := (&http.Transport{DialContext: dialListener, TLSClientConfig: c.tlsConfig(), DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	if response.StatusCode < http.StatusBadRequest { // The body may be an endless stream, or contain keys.
		return response.StatusCode, ""
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, 400))
	testbed.Must(t, err)
	return response.StatusCode, string(body)
}

// handshakeStatus returns access.Refused if the server rejects the client's certificate, and otherwise 0.
func (c credential) handshakeStatus(t *testing.T, address string) (int, string) {
	t.Helper()
	conn, err := dialListener(t.Context(), "tcp", address)
	testbed.Must(t, err)
	defer conn.Close()
	testbed.Must(t, conn.SetDeadline(time.Now().Add(15*time.Second)))
	_, err = tls.Client(conn, c.tlsConfig()).Read(make([]byte, 1)) // In TLS 1.3, the alert follows the handshake.
	if text := fmt.Sprint(err); !strings.Contains(text, "remote error: tls:") || !strings.Contains(text, "certificate") {
		return 0, text
	}
	return access.Refused, ""
}

// unixSocketStatus returns access.Refused if the user nobody may not connect to a socket of host 1, and otherwise 0.
func unixSocketStatus(t *testing.T, path string) (int, string) {
	t.Helper()
	out := bed.Host(1).Run(t, `LC_ALL=C setpriv --reuid=65534 --regid=65534 --clear-groups perl -MIO::Socket::UNIX -e 'print IO::Socket::UNIX->new(Peer => $ARGV[0]) ? "connected" : $!' `+path)
	if out != "Permission denied" {
		return 0, out
	}
	return access.Refused, ""
}

func dnsStatus(t *testing.T, network, address string) (int, string) {
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return dialListener(ctx, network, address) }}
	if _, err := resolver.LookupIP(t.Context(), "ip4", "kubernetes.default.svc.cluster.local."); err != nil {
		return 0, err.Error()
	}
	return http.StatusOK, ""
}
