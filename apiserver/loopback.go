package apiserver

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/healthz"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/apiserver/inprocess"
)

// loopbackCheck is upstream's, by which the server is to be restarted after three years: then the certificate ends by which
// it talks to itself. Here nobody uses that.
const loopbackCheck = "loopback-serving-certificate"

// loopback is how the clients of this process reach the server.
type loopback struct {
	*inprocess.Transport
	// shared is what all clients of equal configuration get from client-go while it is referred to.
	shared http.RoundTripper
}

// newLoopback has the clients of c call the server's handler. Upstream has made many of them before its configuration can
// be changed, but they share one transport, which none has used yet: that is made one which passes every request on.
func newLoopback(c *rest.Config) (*loopback, error) {
	// Without the credentials, which wrap what is shared.
	shared, err := rest.TransportFor(rest.AnonymousClientConfig(c))
	if err != nil {
		return nil, fmt.Errorf("loopback transport: %w", err)
	}
	l := &loopback{Transport: inprocess.New(genericapiserver.LoopbackClientServerNameOverride), shared: shared}
	for rt := shared; ; {
		if t, ok := rt.(*http.Transport); ok {
			*t = http.Transport{TLSClientConfig: t.TLSClientConfig, TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{}}
			t.RegisterProtocol("https", l.Transport)
			return l, nil
		}
		w, ok := rt.(utilnet.RoundTripperWrapper)
		if !ok {
			return nil, fmt.Errorf("loopback transport: %T is not known", rt)
		}
		rt = w.WrappedRoundTripper()
	}
}

func withoutLoopbackCheck(checks []healthz.HealthChecker) []healthz.HealthChecker {
	return slices.DeleteFunc(slices.Clone(checks), func(c healthz.HealthChecker) bool { return c.Name() == loopbackCheck })
}
