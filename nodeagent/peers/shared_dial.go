package peers

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"
)

// sharedDial gives the error of a dial to all requests that have waited for it. The transport dials for one request at
// a time, so each of them would otherwise repeat the attempt in turn.
type sharedDial struct{ lastFailure atomic.Pointer[dialFailure] }

type dialFailure struct {
	at  time.Time
	err error
}

type requestStartKey struct{}

func withStartTime(r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), requestStartKey{}, time.Now()))
}

func (d *sharedDial) do(ctx context.Context, dial func() (net.Conn, error)) (net.Conn, error) {
	start, known := ctx.Value(requestStartKey{}).(time.Time)
	if failure := d.lastFailure.Load(); known && failure != nil && start.Before(failure.at) {
		return nil, failure.err
	}
	conn, err := dial()
	if err != nil && ctx.Err() == nil {
		d.lastFailure.Store(&dialFailure{time.Now(), err})
	} else {
		d.lastFailure.Store(nil)
	}
	return conn, err
}
