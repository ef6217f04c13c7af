// Package inprocess is an http.RoundTripper that calls a handler in the same process, without a socket, TLS or HTTP/2
// framing. The handler sees the same request as it would from a connection, so the request is authenticated,
// authorized, admitted and audited like any other.
package inprocess

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
)

// Transport is an http.RoundTripper. Requests wait until Serve is called.
type Transport struct {
	serverName string
	started    chan struct{}
	handler    http.Handler
	serveCtx   context.Context
}

// New returns a Transport whose requests appear to have serverName as their TLS server name (SNI).
func New(serverName string) *Transport {
	return &Transport{serverName: serverName, started: make(chan struct{})}
}

// Serve sends requests to h until ctx ends. That also cancels long-running requests, as closing their connections
// would.
func (t *Transport) Serve(ctx context.Context, h http.Handler) {
	t.handler, t.serveCtx = h, ctx
	close(t.started)
}

var errStopped = errors.New("the API server of this process has stopped")

func (t *Transport) RoundTrip(req *http.Request) (*http.Response, error) {
	fail := func(err error) (*http.Response, error) {
		if req.Body != nil {
			req.Body.Close()
		}
		return nil, err
	}
	select {
	case <-t.started:
	case <-req.Context().Done():
		return fail(req.Context().Err())
	}
	if t.serveCtx.Err() != nil {
		return fail(errStopped)
	}
	if err := req.Context().Err(); err != nil {
		return fail(err)
	}
	// Do not inherit the caller's context values. It may be serving a request itself, and they would include that
	// request's user and audit event.
	ctx, cancel := context.WithCancel(t.serveCtx)
	a := newResponsePipe(ctx, cancel, req.Context())
	unlink := context.AfterFunc(req.Context(), cancel)
	r := t.serverRequest(ctx, req)
	go func() {
		defer cancel()
		defer unlink()
		defer r.Body.Close()
		defer func() {
			if p := recover(); p != nil { // the handler chain has already logged it
				a.finish(fmt.Errorf("the response to %s %s was aborted: %v", r.Method, r.URL.Path, p))
			}
		}()
		t.handler.ServeHTTP(a, r)
		a.finish(nil)
	}()
	return a.response(req)
}

// serverRequest converts a client request to the form in which a server receives it.
func (t *Transport) serverRequest(ctx context.Context, req *http.Request) *http.Request {
	r := req.Clone(ctx)
	r.Host, r.RequestURI, r.RemoteAddr = req.URL.Host, req.URL.RequestURI(), "127.0.0.1:0"
	r.URL.Scheme, r.URL.Host = "", ""
	r.Proto, r.ProtoMajor, r.ProtoMinor = "HTTP/2.0", 2, 0
	r.TLS = &tls.ConnectionState{HandshakeComplete: true, ServerName: t.serverName}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	return r
}
