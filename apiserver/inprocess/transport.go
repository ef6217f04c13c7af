// Package inprocess lets the clients within a process call its HTTP handler, without a socket, TLS or frames. The handler
// gets what it would from a connection: so a request is authenticated, authorized, admitted and audited like any other.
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
	begun      chan struct{}
	handler    http.Handler
	life       context.Context
}

// New makes one whose requests seem to have asked for a server name by TLS.
func New(serverName string) *Transport {
	return &Transport{serverName: serverName, begun: make(chan struct{})}
}

// Serve has h answer, until ctx ends. That ends the requests which last, as closing their connections would.
func (t *Transport) Serve(ctx context.Context, h http.Handler) {
	t.handler, t.life = h, ctx
	close(t.begun)
}

var errStopped = errors.New("the API server of this process has stopped")

func (t *Transport) RoundTrip(asked *http.Request) (*http.Response, error) {
	fail := func(err error) (*http.Response, error) {
		if asked.Body != nil {
			asked.Body.Close()
		}
		return nil, err
	}
	select {
	case <-t.begun:
	case <-asked.Context().Done():
		return fail(asked.Context().Err())
	}
	if t.life.Err() != nil {
		return fail(errStopped)
	}
	if err := asked.Context().Err(); err != nil {
		return fail(err)
	}
	// None of the caller's values: it may be serving a request itself, whose user and audit event are among them.
	ctx, cancel := context.WithCancel(t.life)
	a := newAnswer(ctx, cancel, asked.Context())
	unlink := context.AfterFunc(asked.Context(), cancel)
	r := t.received(ctx, asked)
	go func() {
		defer cancel()
		defer unlink()
		defer r.Body.Close()
		defer func() {
			if p := recover(); p != nil { // the handler's chain has logged it
				a.end(fmt.Errorf("the answer to %s %s was broken off: %v", r.Method, r.URL.Path, p))
			}
		}()
		t.handler.ServeHTTP(a, r)
		a.end(nil)
	}()
	return a.response(asked)
}

// received is a request as a server has it.
func (t *Transport) received(ctx context.Context, asked *http.Request) *http.Request {
	r := asked.Clone(ctx)
	r.Host, r.RequestURI, r.RemoteAddr = asked.URL.Host, asked.URL.RequestURI(), "127.0.0.1:0"
	r.URL.Scheme, r.URL.Host = "", ""
	r.Proto, r.ProtoMajor, r.ProtoMinor = "HTTP/2.0", 2, 0
	r.TLS = &tls.ConnectionState{HandshakeComplete: true, ServerName: t.serverName}
	if r.Body == nil {
		r.Body = http.NoBody
	}
	return r
}
