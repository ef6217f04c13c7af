package inprocess

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
)

// Install rewrites shared, which must still be unused, so that it passes HTTPS requests to t and opens no connection.
// client-go adds its bearer token to a redirected request too, so a redirect to an HTTP URL would disclose the token.
func (t *Transport) Install(shared *http.Transport) {
	*shared = http.Transport{
		TLSClientConfig: shared.TLSClientConfig,
		TLSNextProto:    map[string]func(string, *tls.Conn) http.RoundTripper{},
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			return nil, fmt.Errorf("an in-process API client may not connect to %s", address)
		},
	}
	shared.RegisterProtocol("https", coreRedirectFilter{t})
}

// coreRedirectFilter turns redirects from the core API group into errors. They come from the proxy subresources, where a
// node or a pod chooses the response, and following one would send a request of its choice with the client's permissions.
// Other paths may redirect, as OpenAPI documents do when their hash has changed.
type coreRedirectFilter struct{ next http.RoundTripper }

func (f coreRedirectFilter) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := f.next.RoundTrip(req)
	if err == nil && resp.StatusCode/100 == 3 && resp.Header.Get("Location") != "" && strings.HasPrefix(req.URL.Path, "/api/v1/") {
		resp.Body.Close()
		return nil, fmt.Errorf("the response is a redirect (status %d), which an in-process API client does not follow", resp.StatusCode)
	}
	return resp, err
}
