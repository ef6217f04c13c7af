package apiserver

import (
	"fmt"
	"net/http"
	"slices"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/healthz"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/inprocess"
)

// loopbackCertHealthCheck is upstream's health check that forces a restart when the loopback certificate expires after three
// years. The in-process transport does not use that certificate.
const loopbackCertHealthCheck = "loopback-serving-certificate"

// loopback is the transport through which in-process clients reach the server.
type loopback struct {
	*inprocess.Transport
	// sharedTransport is the transport that client-go gives to all clients with this configuration. The reference keeps it in
	// client-go's cache.
	sharedTransport http.RoundTripper
}

// newLoopback makes the clients of c call the server's handler directly. Upstream creates many clients before the
// configuration can be changed, but they share one transport that is still unused. That transport is rewritten to
// forward every request.
func newLoopback(c *rest.Config) (*loopback, error) {
	// Omit the credentials, because they only wrap the shared transport.
	shared, err := rest.TransportFor(rest.AnonymousClientConfig(c))
	if err != nil {
		return nil, fmt.Errorf("loopback transport: %w", err)
	}
	l := &loopback{Transport: inprocess.New(genericapiserver.LoopbackClientServerNameOverride), sharedTransport: shared}
	for rt := shared; ; {
		if t, ok := rt.(*http.Transport); ok {
			l.Install(t)
			return l, nil
		}
		w, ok := rt.(utilnet.RoundTripperWrapper)
		if !ok {
			return nil, fmt.Errorf("loopback transport: unknown type %T", rt)
		}
		rt = w.WrappedRoundTripper()
	}
}

func withoutLoopbackCheck(checks []healthz.HealthChecker) []healthz.HealthChecker {
	return slices.DeleteFunc(slices.Clone(checks), func(c healthz.HealthChecker) bool { return c.Name() == loopbackCertHealthCheck })
}
