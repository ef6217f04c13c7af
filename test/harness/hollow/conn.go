package hollow

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	receiveWindow = 4 << 20 // of a stream and of the connection
	maxFrameSize  = 16 << 10
)

// request is an HTTP request. The path includes the query.
type request struct {
	method, path, contentType string
	accept                    string // by default, protobuf or JSON
	body                      []byte
	header                    http.Header // additional fields
	upload                    io.Reader   // replaces body if the request never ends
}

func get(path string) request { return request{method: http.MethodGet, path: path} }

// statusError is a response with an error status.
type statusError struct {
	code int
	body []byte
}

func (e *statusError) Error() string { return fmt.Sprintf("HTTP %d: %.300q", e.code, e.body) }

func hasStatus(err error, code int) bool {
	var status *statusError
	return errors.As(err, &status) && status.code == code
}

// receiver gets a response. Its functions are never called concurrently, and they delay the whole connection while they
// run. Only onEnd is required, and only onEnd is called for an error status.
type receiver struct {
	onHeader  func()
	onData    func([]byte) // must not keep the slice
	onTrailer func(name, value string)
	onEnd     func(error)
}

// stream is a request in progress.
type stream struct {
	receiver
	stopCancel     func() bool
	unacknowledged uint32

	mu      sync.Mutex // serializes the receiver's functions
	ended   bool
	failure *statusError
}

// conn is a minimal HTTP/2 client connection. One goroutine serves all its streams, whereas net/http needs two for each
// watch, which would take gigabytes and much of the CPU time for 100,000 watches. It ignores the server's flow control
// windows, which are far larger than what a node sends at a time.
type conn struct {
	socket    net.Conn
	userAgent string
	pingAfter func() time.Duration
	framer    *http2.Framer

	mu             sync.Mutex // also guards the framer's writes
	output, header bytes.Buffer
	encoder        *hpack.Encoder
	streams        map[uint32]*stream
	nextID         uint32
	err            error // why the connection accepts no new streams
}

// newConn starts a connection that sends a PING whenever it has received nothing for the time that pingAfter returns.
func newConn(socket net.Conn, userAgent string, pingAfter func() time.Duration) *conn {
	c := &conn{socket: socket, userAgent: userAgent, pingAfter: pingAfter, streams: map[uint32]*stream{}, nextID: 1}
	c.framer, c.encoder = http2.NewFramer(&c.output, c), hpack.NewEncoder(&c.header)
	c.framer.SetReuseFrames()
	c.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	c.write(func() error {
		c.output.WriteString(http2.ClientPreface)
		return errors.Join(c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: receiveWindow}), c.framer.WriteWindowUpdate(0, receiveWindow))
	})
	go func() { c.fail(c.readFrames()) }()
	return c
}

// Read reads from the socket for the framer, and sends PINGs while it waits.
func (c *conn) Read(b []byte) (int, error) {
	for {
		if err := c.socket.SetReadDeadline(time.Now().Add(c.pingAfter())); err != nil {
			return 0, err
		}
		if n, err := c.socket.Read(b); n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		c.write(func() error { return c.framer.WritePing(false, [8]byte{}) })
	}
}

// write sends frames. After an error it closes the socket, so that the reading goroutine ends every stream.
func (c *conn) write(frames func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := frames()
	if err == nil {
		_, err = c.socket.Write(c.output.Bytes())
	}
	c.output.Reset()
	if err != nil {
		c.close()
	}
}

func (c *conn) close() { _ = c.socket.Close() } // It may be closed already.

func (c *conn) usable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err == nil
}

// send starts a request. It calls onEnd exactly once.
func (c *conn) send(ctx context.Context, r request, to receiver) {
	var closed error
	c.write(func() error {
		if closed = c.err; closed != nil {
			return nil
		}
		id := c.nextID
		c.nextID += 2
		c.streams[id] = &stream{receiver: to, stopCancel: context.AfterFunc(ctx, func() {
			c.write(func() error { return c.framer.WriteRSTStream(id, http2.ErrCodeCancel) })
			c.end(id, ctx.Err())
		})}
		c.header.Reset()
		for _, f := range [][2]string{{":method", r.method}, {":scheme", "https"}, {":authority", "kubernetes"}, {":path", r.path},
			{"user-agent", c.userAgent}, {"accept", cmp.Or(r.accept, runtime.ContentTypeProtobuf+","+runtime.ContentTypeJSON)}, {"content-type", r.contentType}} {
			if f[1] != "" {
				_ = c.encoder.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}) // It writes to a buffer.
			}
		}
		for name := range r.header {
			_ = c.encoder.WriteField(hpack.HeaderField{Name: strings.ToLower(name), Value: r.header.Get(name)})
		}
		left := len(r.body)
		err := c.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: c.header.Bytes(), EndHeaders: true, EndStream: left == 0 && r.upload == nil})
		if r.upload != nil {
			go c.upload(id, r.upload)
		}
		for chunk := range slices.Chunk(r.body, maxFrameSize) {
			left -= len(chunk)
			err = errors.Join(err, c.framer.WriteData(id, left == 0, chunk))
		}
		return err
	})
	if closed != nil {
		to.onEnd(closed)
	}
}

// upload sends a request's body until reading it fails.
func (c *conn) upload(id uint32, body io.Reader) {
	for buffer := make([]byte, 1<<10); ; {
		n, err := body.Read(buffer)
		if err != nil {
			return
		}
		c.write(func() error { return c.framer.WriteData(id, false, buffer[:n]) })
	}
}

func (c *conn) readFrames() error {
	var unacknowledged uint32
	for {
		frame, err := c.framer.ReadFrame()
		if err != nil {
			return err
		}
		id := frame.Header().StreamID
		switch f := frame.(type) {
		case *http2.MetaHeadersFrame:
			c.deliver(id, f.StreamEnded(), func(s *stream) {
				if code, _ := strconv.Atoi(f.PseudoValue("status")); code >= http.StatusMultipleChoices {
					s.failure = &statusError{code: code}
				} else if code != 0 && s.onHeader != nil {
					s.onHeader()
				} else if code == 0 && s.onTrailer != nil {
					for _, field := range f.Fields {
						s.onTrailer(field.Name, field.Value)
					}
				}
			})
		case *http2.DataFrame:
			c.acknowledge(0, &unacknowledged, f.Length)
			c.deliver(id, f.StreamEnded(), func(s *stream) {
				c.acknowledge(id, &s.unacknowledged, f.Length)
				if s.failure != nil {
					s.failure.body = append(s.failure.body, f.Data()...)
				} else if s.onData != nil {
					s.onData(f.Data())
				}
			})
		case *http2.RSTStreamFrame:
			c.end(id, fmt.Errorf("the server reset the stream: %s", f.ErrCode))
		case *http2.GoAwayFrame:
			c.drain(f.LastStreamID)
		case *http2.SettingsFrame:
			if !f.IsAck() {
				c.write(c.framer.WriteSettingsAck)
			}
		case *http2.PingFrame:
			if !f.IsAck() {
				c.write(func() error { return c.framer.WritePing(true, f.Data) })
			}
		}
	}
}

// acknowledge counts received bytes, and reopens the flow control window when a quarter of it is used.
func (c *conn) acknowledge(id uint32, count *uint32, received uint32) {
	if *count += received; *count >= receiveWindow/4 {
		c.write(func() error { return c.framer.WriteWindowUpdate(id, *count) })
		*count = 0
	}
}

// deliver calls f for a stream that has not ended.
func (c *conn) deliver(id uint32, last bool, f func(*stream)) {
	c.mu.Lock()
	s := c.streams[id]
	c.mu.Unlock()
	if s == nil {
		return
	}
	s.mu.Lock()
	if !s.ended {
		f(s)
	}
	s.mu.Unlock()
	if last {
		c.end(id, nil)
	}
}

func (c *conn) end(id uint32, err error) {
	c.mu.Lock()
	s := c.streams[id]
	delete(c.streams, id)
	c.mu.Unlock()
	if s != nil {
		s.end(err)
	}
}

// drain ends the streams that the server has not accepted. The others continue until the server closes the connection.
func (c *conn) drain(lastAccepted uint32) {
	err := errors.New("the server is closing the connection")
	c.mu.Lock()
	c.err = err
	ids := slices.Collect(maps.Keys(c.streams))
	c.mu.Unlock()
	for _, id := range ids {
		if id > lastAccepted {
			c.end(id, err)
		}
	}
}

func (c *conn) fail(err error) {
	c.close()
	c.mu.Lock()
	streams := c.streams
	c.streams, c.err = nil, err
	c.mu.Unlock()
	for _, s := range streams {
		s.end(err)
	}
}

func (s *stream) end(err error) {
	s.stopCancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended = true; s.failure != nil {
		err = s.failure
	}
	s.onEnd(err)
}
