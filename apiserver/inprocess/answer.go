package inprocess

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
)

// window is how far a handler may write ahead of the reader.
const window = 64 << 10

// answer is the handler's ResponseWriter, and the body that the client reads. As on a connection, the client has what was
// written when the handler flushes, has written much, or returns.
type answer struct {
	ctx    context.Context // of the handler
	cancel context.CancelFunc
	caller context.Context
	header http.Header

	readable, writable chan struct{} // of capacity one

	mu     sync.Mutex
	code   int
	sent   http.Header // as it was with the code
	buffer bytes.Buffer
	err    error // which the reader gets after the buffer; io.EOF when the handler has returned
}

func newAnswer(ctx context.Context, cancel context.CancelFunc, caller context.Context) *answer {
	return &answer{ctx: ctx, cancel: cancel, caller: caller, header: http.Header{}, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1)}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (a *answer) Header() http.Header { return a.header }

func (a *answer) WriteHeader(code int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.code == 0 {
		a.code, a.sent = code, a.header.Clone()
	}
}

func (a *answer) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	for {
		if err := a.ctx.Err(); err != nil {
			return 0, err
		}
		a.mu.Lock()
		room := a.buffer.Len() < window
		if room {
			a.buffer.Write(p)
		}
		a.mu.Unlock()
		if room {
			return len(p), nil
		}
		signal(a.readable)
		select {
		case <-a.writable:
		case <-a.ctx.Done():
		}
	}
}

func (a *answer) Flush() {
	a.WriteHeader(http.StatusOK)
	signal(a.readable)
}

// CloseNotify is here since upstream's filters pass Flush on only together with it. They go by the request's context.
func (a *answer) CloseNotify() <-chan bool {
	c := make(chan bool, 1)
	context.AfterFunc(a.ctx, func() { c <- true })
	return c
}

// end is called when the handler has returned, with nil, or has panicked.
func (a *answer) end(err error) {
	if err == nil && a.ctx.Err() == nil {
		a.WriteHeader(http.StatusOK)
		err = io.EOF
	}
	a.mu.Lock()
	a.err = err
	a.mu.Unlock()
	if err != nil { // else the reader hears why the context ended
		signal(a.readable)
	}
}

// await returns nil when there may be news, or why there will be none.
func (a *answer) await() error {
	select {
	case <-a.readable:
		return nil
	case <-a.ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.err != nil:
		return nil
	case a.caller.Err() != nil:
		return a.caller.Err()
	}
	return fmt.Errorf("the request was ended: %w", io.ErrUnexpectedEOF)
}

// response waits for the head of the answer.
func (a *answer) response(asked *http.Request) (*http.Response, error) {
	if err := a.await(); err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.code == 0 {
		return nil, a.err
	}
	return &http.Response{
		Status: fmt.Sprintf("%d %s", a.code, http.StatusText(a.code)), StatusCode: a.code, Header: a.sent, Request: asked,
		Proto: "HTTP/2.0", ProtoMajor: 2, ContentLength: -1, Body: body{a},
	}, nil
}

type body struct{ *answer }

func (b body) Read(p []byte) (int, error) {
	for {
		b.mu.Lock()
		n, _ := b.buffer.Read(p) // its only error is that it is empty
		err, full := b.err, b.buffer.Len() >= window
		if b.buffer.Len() == 0 && b.buffer.Cap() > window && n == 0 { // a watch lives long after its state has passed
			b.buffer = bytes.Buffer{}
		}
		b.mu.Unlock()
		if n > 0 || len(p) == 0 {
			if !full {
				signal(b.writable)
			}
			return n, nil
		}
		if err != nil {
			return 0, err
		}
		if err := b.await(); err != nil {
			return 0, err
		}
	}
}

func (b body) Close() error {
	b.cancel()
	return nil
}
