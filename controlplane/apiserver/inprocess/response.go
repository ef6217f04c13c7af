package inprocess

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
)

// maxBufferedBytes is how many bytes a handler may write ahead of the reader.
const maxBufferedBytes = 64 << 10

// responsePipe is both the handler's ResponseWriter and the body that the client reads. As on a connection, the client
// receives data when the handler flushes, fills the buffer or returns.
type responsePipe struct {
	ctx       context.Context // the handler's context
	cancel    context.CancelFunc
	callerCtx context.Context
	header    http.Header

	readable, writable chan struct{} // signals, with capacity one

	mu         sync.Mutex
	code       int
	sentHeader http.Header // a copy of header, taken in WriteHeader
	buffer     bytes.Buffer
	err        error // returned to the reader after the buffer; io.EOF once the handler has returned
}

func newResponsePipe(ctx context.Context, cancel context.CancelFunc, caller context.Context) *responsePipe {
	return &responsePipe{ctx: ctx, cancel: cancel, callerCtx: caller, header: http.Header{}, readable: make(chan struct{}, 1), writable: make(chan struct{}, 1)}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (a *responsePipe) Header() http.Header { return a.header }

func (a *responsePipe) WriteHeader(code int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.code == 0 {
		a.code, a.sentHeader = code, a.header.Clone()
	}
}

func (a *responsePipe) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	for {
		if err := a.ctx.Err(); err != nil {
			return 0, err
		}
		a.mu.Lock()
		hasSpace := a.buffer.Len() < maxBufferedBytes
		if hasSpace {
			a.buffer.Write(p)
		}
		a.mu.Unlock()
		if hasSpace {
			return len(p), nil
		}
		signal(a.readable)
		select {
		case <-a.writable:
		case <-a.ctx.Done():
		}
	}
}

func (a *responsePipe) Flush() {
	a.WriteHeader(http.StatusOK)
	signal(a.readable)
}

// CloseNotify exists because upstream's filters only expose Flush if the writer has both methods. They use the
// request's context instead of calling it.
func (a *responsePipe) CloseNotify() <-chan bool {
	c := make(chan bool, 1)
	context.AfterFunc(a.ctx, func() { c <- true })
	return c
}

// finish is called with nil when the handler has returned, or with an error when it has panicked.
func (a *responsePipe) finish(err error) {
	if err == nil && a.ctx.Err() == nil {
		a.WriteHeader(http.StatusOK)
		err = io.EOF
	}
	a.mu.Lock()
	a.err = err
	a.mu.Unlock()
	if err != nil { // otherwise the reader gets the context's error
		signal(a.readable)
	}
}

// waitReadable returns nil when there may be something to read, or an error if the request was canceled.
func (a *responsePipe) waitReadable() error {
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
	case a.callerCtx.Err() != nil:
		return a.callerCtx.Err()
	}
	return fmt.Errorf("the request was aborted: %w", io.ErrUnexpectedEOF)
}

// response waits for the status and headers, and returns the response.
func (a *responsePipe) response(req *http.Request) (*http.Response, error) {
	if err := a.waitReadable(); err != nil {
		return nil, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.code == 0 {
		return nil, a.err
	}
	return &http.Response{
		Status: fmt.Sprintf("%d %s", a.code, http.StatusText(a.code)), StatusCode: a.code, Header: a.sentHeader, Request: req,
		Proto: "HTTP/2.0", ProtoMajor: 2, ContentLength: -1, Body: body{a},
	}, nil
}

type body struct{ *responsePipe }

func (b body) Read(p []byte) (int, error) {
	for {
		b.mu.Lock()
		n, _ := b.buffer.Read(p) // the only possible error is an empty buffer
		err, full := b.err, b.buffer.Len() >= maxBufferedBytes
		if b.buffer.Len() == 0 && b.buffer.Cap() > maxBufferedBytes && n == 0 { // free a large buffer: a watch stays open long after its initial events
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
		if err := b.waitReadable(); err != nil {
			return 0, err
		}
	}
}

func (b body) Close() error {
	b.cancel()
	return nil
}
