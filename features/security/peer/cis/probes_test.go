package cis

import (
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startServer serves on a loopback port with the certificate of the node n1.
func startServer(t *testing.T, config *tls.Config, handler http.HandlerFunc) (*httptest.Server, endpoint) {
	t.Helper()
	ca, err := pki.NewAuthority("test", time.Now())
	must(t, err)
	return startServerWithCA(t, ca, config, handler)
}

func startServerWithCA(t *testing.T, ca *pki.Authority, config *tls.Config, handler http.HandlerFunc) (*httptest.Server, endpoint) {
	t.Helper()
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "system:node:n1", Server: true, IPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now())
	must(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	must(t, err)
	config.Certificates, config.ClientCAs = []tls.Certificate{pair}, ca.Pool()
	server := httptest.NewUnstartedServer(handler)
	server.TLS, server.Config.ErrorLog = config, log.New(io.Discard, "", 0)
	server.Config.ReadHeaderTimeout = 2 * time.Second
	server.StartTLS()
	t.Cleanup(server.Close)
	return server, endpoint{address: server.Listener.Addr().String(), serverName: "127.0.0.1", roots: ca.Pool()}
}

func TestVerifyStrongCiphers(t *testing.T) {
	const strong, weak = tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA
	for config, wantOK := range map[*tls.Config]bool{
		{CipherSuites: []uint16{strong}}: true, {MinVersion: tls.VersionTLS13}: true, {CipherSuites: []uint16{strong, weak}}: false,
	} {
		server, e := startServer(t, config, http.NotFound)
		if err := e.verifyStrongCiphers(t.Context()); (err == nil) != wantOK {
			t.Errorf("suites %x: got %v, want success=%t", config.CipherSuites, err, wantOK)
		}
		server.Close()
		if e.verifyStrongCiphers(t.Context()) == nil || e.verifyRefused(t.Context(), tls.Certificate{}, "no certificate") == nil {
			t.Error("got a pass for a closed port, want an error")
		}
	}
}

func TestVerifyRefused_UnknownCA(t *testing.T) {
	ca, err := pki.NewAuthority("unknown", time.Now())
	must(t, err)
	cert, err := issueProbeCertificate(ca)
	must(t, err)
	for config, wantOK := range map[*tls.Config]bool{
		{ClientAuth: tls.RequireAndVerifyClientCert}:                               true,
		{ClientAuth: tls.RequireAndVerifyClientCert, MaxVersion: tls.VersionTLS12}: true,
		{ClientAuth: tls.RequireAnyClientCert}:                                     false,
	} {
		_, e := startServer(t, config, http.NotFound)
		if err := e.verifyRefused(t.Context(), cert, "an unknown CA"); (err == nil) != wantOK {
			t.Errorf("%v: got %v, want success=%t", config.ClientAuth, err, wantOK)
		}
	}
}

func TestInspectNode(t *testing.T) {
	dir := pki.Dir(t.TempDir())
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(dir))
	ca, err := dir.Authority()
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "kube-apiserver-kubelet-client", Client: true}, time.Now())
	must(t, err)
	must(t, pki.WriteFile(dir.KubeletClient().Cert, cert, 0o600))
	must(t, pki.WriteFile(dir.KubeletClient().Key, key, 0o600))
	for _, tc := range []struct {
		name      string
		status    int
		wantError string
	}{{"n1", 200, ""}, {"n2", 200, "not node n2"}, {"n1", 404, "must run noded"}, {"n1", 302, "302"}} {
		server, e := startServerWithCA(t, ca, &tls.Config{}, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != evidence.NodeRoute.Path {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(tc.status)
			_, _ = io.WriteString(w, `{"podPidsLimit": 7}`)
		})
		node := &corev1.Node{}
		node.Name = tc.name
		node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: e.serverName}}
		node.Status.DaemonEndpoints.KubeletEndpoint.Port = int32(server.Listener.Addr().(*net.TCPAddr).Port)
		state, err := inspectNode(t.Context(), hostclient.New(dir), hostclient.ForNode(node), probeCredentials{roots: e.roots})
		if tc.wantError != "" {
			if err == nil || !strings.Contains(err.Error(), tc.wantError) {
				t.Errorf("got the error %v, want %q", err, tc.wantError)
			}
		} else if err != nil || state.PodPidsLimit != 7 || state.api.Anonymous != http.StatusUnauthorized {
			t.Errorf("got %+v, %v, want the node's report and HTTP 401 for the anonymous probe", state, err)
		}
	}
}

func TestProfilingStatus_PlainTextResponses(t *testing.T) {
	for _, want := range []int{http.StatusOK, http.StatusNotFound, http.StatusForbidden} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "text", want) }))
		t.Cleanup(server.Close)
		if got, err := profilingStatus(t.Context(), kubernetes.NewForConfigOrDie(&rest.Config{Host: server.URL})); got != want {
			t.Errorf("got %d, %v, want %d", got, err, want)
		}
	}
}
