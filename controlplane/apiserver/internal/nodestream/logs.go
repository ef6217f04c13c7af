package nodestream

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
)

type truncatedContextKey struct{}

// serveLogs aborts the response if the node's response was cut off, so that the client sees an unexpected EOF.
func serveLogs(w http.ResponseWriter, r *http.Request, next http.Handler) {
	var cut atomic.Bool
	next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), truncatedContextKey{}, &cut)))
	if cut.Load() && r.Context().Err() == nil {
		_ = http.NewResponseController(w).Flush() // deliver what has arrived; the abort follows either way
		panic(http.ErrAbortHandler)
	}
}

// detectTruncation wraps a connection that was dialed for serveLogs, to detect an incomplete response.
func detectTruncation(ctx context.Context, conn net.Conn) net.Conn {
	if cut, ok := ctx.Value(truncatedContextKey{}).(*atomic.Bool); ok {
		return &logConn{Conn: conn, truncated: cut}
	}
	return conn
}

// logConn carries one HTTP/1.1 response. The HTTP client stops reading at the end of a complete response, so a read error
// in the middle means that the response is incomplete.
type logConn struct {
	net.Conn
	truncated       *atomic.Bool
	responseStarted bool // a failure before the response is reported by upstream
	closed          atomic.Bool
}

func (c *logConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.responseStarted = true
		return n, nil // TLS can return the last bytes together with EOF, and repeats the error on the next call
	}
	if err != nil && c.responseStarted && !c.closed.Load() {
		c.truncated.Store(true)
	}
	return 0, err
}

func (c *logConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}
