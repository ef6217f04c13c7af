package nodestream

import (
	"bufio"
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/remotecommand"
	"k8s.io/apiserver/pkg/endpoints/request"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	translator "k8s.io/apiserver/pkg/util/proxy"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	"k8s.io/kubernetes/pkg/apis/core"
	"k8s.io/kubernetes/pkg/features"
	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"
	"k8s.io/streaming/pkg/httpstream/wsstream"
)

// Filter returns a filter for the API's handler chain, to be placed after authorization. When stopping ends, running exec
// and attach streams end with an error.
func Filter(stopping context.Context) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			info, ok := request.RequestInfoFrom(r.Context())
			switch {
			case !ok || info.APIGroup != "" || info.Resource != "pods":
				next.ServeHTTP(w, r)
			case info.Subresource == "log" && !httpstream.IsUpgradeRequest(r):
				serveLogs(w, r, next)
			case info.Subresource != "exec" && info.Subresource != "attach" || !httpstream.IsUpgradeRequest(r):
				next.ServeHTTP(w, r)
			case !wsstream.IsWebSocketRequest(r):
				serveSPDY(stopping, w, r, next)
			case wsstream.IsWebSocketRequestWithStreamCloseProtocol(r) && utilfeature.DefaultFeatureGate.Enabled(features.TranslateStreamCloseWebsocketRequests):
				serveWebSocket(stopping, w, r, next)
			default: // older WebSocket protocols are passed through, and the client sees an abnormal closure
				next.ServeHTTP(w, r)
			}
		})
	}
}

// hijacker lets a handler take over another connection than the client's own.
type hijacker struct {
	http.ResponseWriter
	conn func() (net.Conn, error)
}

func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, err := h.conn()
	if err != nil {
		return nil, nil, err
	}
	return conn, bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn)), nil
}

func (h *hijacker) Flush() { _ = http.NewResponseController(h.ResponseWriter).Flush() }

// CloseNotify is never signalled. Upstream's wrappers keep the Hijack method only of a writer that has this one too.
func (h *hijacker) CloseNotify() <-chan bool { return nil }

func serveSPDY(stopping context.Context, w http.ResponseWriter, r *http.Request, next http.Handler) {
	next.ServeHTTP(&hijacker{w, func() (net.Conn, error) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return nil, err
		}
		return newStatusGuard(stopping, conn), nil
	}}, r)
}

// serveWebSocket runs upstream's translator in front of next rather than inside it, so that a statusGuard can stand between
// the two. next gets the request as SPDY. If it refuses, for example in admission, the client gets that answer unchanged.
func serveWebSocket(stopping context.Context, w http.ResponseWriter, r *http.Request, next http.Handler) {
	var streams core.PodExecOptions // attach has the same stream parameters
	if err := legacyscheme.ParameterCodec.DecodeParameters(r.URL.Query(), corev1.SchemeGroupVersion, &streams); err != nil {
		next.ServeHTTP(w, r) // which reports the error
		return
	}
	inner := r.Clone(r.Context())
	for _, h := range []string{"Sec-WebSocket-Key", "Sec-WebSocket-Version", "Sec-WebSocket-Protocol", "Sec-WebSocket-Extensions"} {
		inner.Header.Del(h)
	}
	inner.Header.Set(httpstream.HeaderUpgrade, spdy.HeaderSpdy31)
	inner.Header.Set(httpstream.HeaderProtocolVersion, remotecommand.StreamProtocolV4Name)

	var translating sync.WaitGroup
	defer translating.Wait()
	next.ServeHTTP(&hijacker{w, func() (net.Conn, error) {
		near, far := net.Pipe()
		translating.Go(func() {
			defer func() {
				_ = far.Close()
				if p := recover(); p != nil { // net/http recovers only in the handler's own goroutine
					slog.Error("the WebSocket translator panicked", "path", r.URL.Path, "panic", p)
				}
			}()
			transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return &upgradedConn{Conn: far}, nil }}
			options := translator.Options{Stdin: streams.Stdin, Stdout: streams.Stdout, Stderr: streams.Stderr, Tty: streams.TTY}
			translator.NewStreamTranslatorHandler(&url.URL{Scheme: "http", Host: "localhost"}, transport, 0, options).ServeHTTP(w, r)
		})
		return newStatusGuard(stopping, near), nil
	}}, inner)
}

// upgradedConn is a connection whose upgrade request has been sent already. It drops the request that the translator
// writes, which is everything before the first read.
type upgradedConn struct {
	net.Conn
	reading atomic.Bool
}

func (c *upgradedConn) Read(p []byte) (int, error) {
	c.reading.Store(true)
	return c.Conn.Read(p)
}

func (c *upgradedConn) Write(p []byte) (int, error) {
	if !c.reading.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}
