// Package faultyapi answers HTTP requests without a network, and fails them as a generated plan says. It works inside a
// synctest bubble, so that a test need not wait for timeouts.
package faultyapi

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"pgregory.net/rapid"
)

// Fault is the way in which a request is answered.
type Fault string

// The faults. After None and Slow, the answer is complete.
const (
	None      Fault = "none"
	Slow      Fault = "slow"
	Silent    Fault = "silent"
	Refused   Fault = "refused"
	Error     Fault = "error"
	Forbidden Fault = "forbidden"
	Truncated Fault = "truncated"
)

// Delay is how long a Slow answer takes.
const Delay = 300 * time.Millisecond

// Faults generates a fault, and None for about half of the values.
func Faults() *rapid.Generator[Fault] {
	return rapid.OneOf(rapid.Just(None), rapid.SampledFrom([]Fault{None, Slow, Silent, Refused, Error, Forbidden, Truncated}))
}

// Plan generates a fault for each key. Most plans have one fault or none, because one fault can hide that another goes
// unreported.
func Plan(t *rapid.T, keys ...string) map[string]Fault {
	plan := map[string]Fault{}
	for range rapid.SampledFrom([]int{1, 1, 1, 2, len(keys)}).Draw(t, "faults") {
		plan[rapid.SampledFrom(keys).Draw(t, "key")] = Faults().Draw(t, "fault")
	}
	return plan
}

// Transport is an http.RoundTripper that is safe for concurrent use.
type Transport struct {
	// Plan has the fault of the requests whose path ends with its key.
	Plan map[string]Fault
	// Serve gives the answer without faults.
	Serve func(*http.Request) (*http.Response, error)

	failed atomic.Bool
}

// Failed reports whether any request has got no complete answer.
func (t *Transport) Failed() bool { return t.failed.Load() }

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	for key, fault := range t.Plan {
		if strings.HasSuffix(r.URL.Path, key) {
			return t.Answer(fault, r, t.Serve)
		}
	}
	return t.Serve(r)
}

// Answer applies a fault to the answer of serve. The zero value of a Fault is like None.
func (t *Transport) Answer(fault Fault, r *http.Request, serve func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	switch fault {
	case "", None:
		return serve(r)
	case Slow:
		select {
		case <-time.After(Delay):
			return serve(r)
		case <-r.Context().Done():
			fault = Silent
		}
	}
	t.failed.Store(true)
	switch fault {
	case Silent:
		<-r.Context().Done()
		return nil, r.Context().Err()
	case Refused:
		return nil, syscall.ECONNREFUSED
	case Forbidden:
		return Response(http.StatusForbidden, "forbidden"), nil
	case Truncated:
		return Response(http.StatusOK, `{"items": [`), nil
	}
	return Response(http.StatusInternalServerError, "internal error"), nil
}

// Response returns a response with a JSON content type.
func Response(code int, body string) *http.Response {
	header := http.Header{"Content-Type": {"application/json"}}
	return &http.Response{StatusCode: code, Header: header, Body: io.NopCloser(strings.NewReader(body))}
}
