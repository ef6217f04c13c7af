package gateway

import (
	"context"
	"io"
	"net/http"
	"time"

	"golang.org/x/time/rate"
)

const (
	// stallTimeout is how long a client may take to send or accept more data.
	stallTimeout = 2 * time.Minute
	chunkBytes   = 64 << 10
)

// exchange reads a request's body and writes its response. Both fail when ctx ends or the client stalls.
type exchange struct {
	http.ResponseWriter
	request *http.Request
	ctx     context.Context
	cancel  context.CancelFunc
	// responding is set once an error can no longer change the status.
	responding bool
}

// newExchange also returns a function that the handler must call before it returns.
func newExchange(ctx context.Context, w http.ResponseWriter, r *http.Request) (*exchange, func()) {
	ctx, cancel := context.WithCancel(ctx)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		controller, past := http.NewResponseController(w), time.Unix(1, 0)
		// These calls fail if the connection is already closed.
		_ = controller.SetReadDeadline(past)
		_ = controller.SetWriteDeadline(past)
	})
	return &exchange{ResponseWriter: w, request: r, ctx: ctx, cancel: cancel}, func() {
		if !stop() {
			<-interrupted
		}
		cancel()
	}
}

func (x *exchange) Read(p []byte) (int, error) {
	defer time.AfterFunc(stallTimeout, x.cancel).Stop()
	return x.request.Body.Read(p)
}

func (x *exchange) Write(p []byte) (int, error) {
	defer time.AfterFunc(stallTimeout, x.cancel).Stop()
	x.responding = true
	return x.ResponseWriter.Write(p)
}

// throttledReader applies the bandwidth limit.
type throttledReader struct {
	ctx     context.Context
	source  io.Reader
	limiter *rate.Limiter
}

func (t throttledReader) Read(p []byte) (int, error) {
	if t.limiter.Limit() == rate.Inf {
		return t.source.Read(p)
	}
	n, err := t.source.Read(p[:min(len(p), chunkBytes)])
	if err := t.limiter.WaitN(t.ctx, n); err != nil {
		return 0, err
	}
	return n, err
}
