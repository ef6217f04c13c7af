package nodefeed

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// Session is the open request of one node, on the peer.
type Session struct {
	// Node is the name of the authenticated node.
	Node string

	request  *http.Request
	ctx      context.Context
	cancel   context.CancelFunc
	woken    chan struct{}
	handlers []SessionHandler // one for each of Server.extensions, or none if the node sends no frames

	changed    chan struct{}                   // signals a change of the settings or the readiness
	settings   atomic.Pointer[encodedSettings] // nil until a read has begun and ended during this session
	sentDigest uint64                          // of the settings that the node has; used only by the request's goroutine

	accessChecked time.Time // used only by the request's goroutine
}

// Context has the values of the node's request, such as its user, and ends with the session.
func (s *Session) Context() context.Context { return s.ctx }

// Wake causes a call of each handler's WritePending. It does not block.
func (s *Session) Wake() { signal(s.woken) }

// End closes the session. The node then reconnects.
func (s *Session) End() { s.cancel() }

// SessionHandler is the peer's side of one extension in one session. An error ends the session.
type SessionHandler interface {
	// Receive gets the node's frames in order, and may keep them. It must not block, and runs concurrently with WritePending.
	Receive(Frame) error
	// WritePending writes whole frames, if there are any to send.
	WritePending(io.Writer) error
	// Close is the last call.
	Close()
}

type serverExtension struct {
	kinds string
	open  func(*Session) SessionHandler
}

// Extend gives each session a handler for the node's frames of the given kinds. Call it before the first request.
func (s *Server) Extend(kinds string, open func(*Session) SessionHandler) {
	s.extensions = append(s.extensions, serverExtension{kinds, open})
	s.acceptedKinds = append(s.acceptedKinds, kinds...)
}

// startHandlers passes the frames in body to new handlers until stop is called.
func (s *Server) startHandlers(session *Session, body io.ReadCloser) (stop func()) {
	for _, e := range s.extensions {
		session.handlers = append(session.handlers, e.open(session))
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer session.End()
		for s.receiveFrame(session, body) == nil {
		}
	}()
	return func() {
		_ = body.Close() // This only interrupts the read.
		<-done
		for _, h := range session.handlers {
			h.Close()
		}
	}
}

func (s *Server) receiveFrame(session *Session, body io.Reader) error {
	f, length, err := readFrameHeader(body, MaxUplinkPayloadBytes)
	if err != nil {
		return err
	}
	if err := f.readPayload(body, length); err != nil {
		return err
	}
	if err := session.ctx.Err(); err != nil { // The request outlasts the session while a write to the node blocks.
		return err
	}
	for i, e := range s.extensions {
		if strings.IndexByte(e.kinds, f.Kind) >= 0 {
			return session.handlers[i].Receive(f)
		}
	}
	return nil
}

func (s *Session) writePending(w io.Writer) error {
	for _, h := range s.handlers {
		if err := h.WritePending(w); err != nil {
			return err
		}
	}
	return nil
}
