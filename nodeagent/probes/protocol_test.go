package probes

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func TestOnce_HTTPProtocol(t *testing.T) {
	for name, c := range map[string]struct {
		protocol  *v1.HTTPProtocol
		serverH2C bool
		want      string // the protocol that the server sees, or "" if the probe fails
	}{
		"default":                  {serverH2C: true, want: "HTTP/1.1"},
		"HTTP1":                    {protocol: new(v1.HTTPProtocolHTTP1), serverH2C: true, want: "HTTP/1.1"},
		"HTTP2":                    {protocol: new(v1.HTTPProtocolHTTP2), serverH2C: true, want: "HTTP/2.0"},
		"HTTP2 to an HTTP1 server": {protocol: new(v1.HTTPProtocolHTTP2)},
	} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.Proto) }))
		server.Config.Protocols = new(http.Protocols)
		server.Config.Protocols.SetHTTP1(true)
		server.Config.Protocols.SetUnencryptedHTTP2(c.serverH2C)
		server.Start()
		t.Cleanup(server.Close)
		ip, port := hostPort(t, server.Listener.Addr().String())
		probe := &v1.Probe{TimeoutSeconds: 60, ProbeHandler: v1.ProbeHandler{HTTPGet: &v1.HTTPGetAction{Path: "/", Port: intstr.FromInt(port), Protocol: c.protocol}}}
		result, output := Once(t.Context(), nil, probe, Target{PodIP: ip, Container: &v1.Container{}})
		if c.want == "" && result != Failure || c.want != "" && (result != Success || output != c.want) {
			t.Errorf("%s: got result %d with %q, want the protocol %q", name, result, output, c.want)
		}
	}
}

func TestOnce_GRPCMode(t *testing.T) {
	https := httptest.NewTLSServer(http.NotFoundHandler()) // It provides a self-signed certificate.
	https.Close()
	withTLS, plaintext := credentials.NewTLS(&tls.Config{Certificates: https.TLS.Certificates}), insecure.NewCredentials()
	for name, c := range map[string]struct {
		mode   *v1.GRPCProbeMode
		server credentials.TransportCredentials
		want   Result
	}{
		"TLS":                       {mode: new(v1.GRPCProbeModeTLS), server: withTLS, want: Success},
		"plaintext":                 {mode: new(v1.GRPCProbeModePlaintext), server: plaintext, want: Success},
		"TLS to a plaintext server": {mode: new(v1.GRPCProbeModeTLS), server: plaintext, want: Failure},
		"default to a TLS server":   {server: withTLS, want: Failure},
	} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer(grpc.Creds(c.server))
		healthpb.RegisterHealthServer(server, health.NewServer())
		go func() { _ = server.Serve(listener) }()
		t.Cleanup(server.Stop)
		ip, port := hostPort(t, listener.Addr().String())
		probe := &v1.Probe{TimeoutSeconds: 60, ProbeHandler: v1.ProbeHandler{GRPC: &v1.GRPCAction{Port: int32(port), Mode: c.mode}}}
		if got, output := Once(t.Context(), nil, probe, Target{PodIP: ip}); got != c.want {
			t.Errorf("%s: got result %d with %q, want %d", name, got, output, c.want)
		}
	}
}
