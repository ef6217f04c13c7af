package metricsapi

import (
	"net"
	"net/http"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
)

// closingTransport fails its first requests as if it had closed their connections. It answers later ones with status 418.
type closingTransport struct{ failures int }

func (c *closingTransport) RoundTrip(*http.Request) (*http.Response, error) {
	if c.failures--; c.failures >= 0 {
		return nil, &net.OpError{Op: "write", Err: net.ErrClosed}
	}
	return &http.Response{StatusCode: http.StatusTeapot, Body: http.NoBody}, nil
}

func TestScrape_RetriesOnceAfterCertificateRenewal(t *testing.T) {
	node := &v1.Node{Status: v1.NodeStatus{Addresses: []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: "192.0.2.1"}}}}
	for failures, want := range map[int]string{1: "status 418", 2: net.ErrClosed.Error()} {
		if _, err := scrapeNode(t.Context(), &closingTransport{failures}, node); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%d closed connections: got %v, want %q", failures, err, want)
		}
	}
}
