package nodefeed

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

var errSessionEnded = errors.New("the session with the peer has ended")

// NodeHandler is the node's side of one extension. Its methods run on the goroutine that reads the stream, and must not block.
type NodeHandler interface {
	// Opened is called at the first frame of a stream.
	Opened(*Uplink)
	// Receive gets the peer's frames in order, and may keep them. An error ends the session.
	Receive(Frame) error
	// Closed follows each call of Opened.
	Closed()
}

type nodeExtension struct {
	kinds   string
	handler NodeHandler
}

type nodeExtensions []nodeExtension

// Extend passes the peer's frames of the given kinds to h, beginning with the next session.
func (r *Receiver) Extend(kinds string, h NodeHandler) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.extensions = append(r.extensions, nodeExtension{kinds, h})
}

func (r *Receiver) currentExtensions() nodeExtensions {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.extensions
}

// Uplink sends frames to the peer during one session. It is safe for concurrent use.
type Uplink struct {
	body       uplinkBody
	extensions nodeExtensions
	accepted   string
	opened     bool
}

func newUplink(ctx context.Context) *Uplink {
	ctx, cancel := context.WithCancel(ctx)
	return &Uplink{body: uplinkBody{frames: make(chan []byte), ended: ctx.Done(), end: cancel}}
}

// Accepts reports whether the peer handles frames of a kind.
func (u *Uplink) Accepts(kind byte) bool { return strings.IndexByte(u.accepted, kind) >= 0 }

// Send returns when the connection has taken the frame. After an error, no part of the frame was sent.
func (u *Uplink) Send(ctx context.Context, f Frame) error {
	if len(f.Payload) > MaxUplinkPayloadBytes {
		return fmt.Errorf("a frame has %d bytes, and the limit is %d", len(f.Payload), MaxUplinkPayloadBytes)
	}
	select {
	case u.body.frames <- f.Append(nil):
		return nil
	case <-u.body.ended:
		return errSessionEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (u *Uplink) open(accepted string) {
	u.accepted, u.opened = accepted, true
	for _, e := range u.extensions {
		e.handler.Opened(u)
	}
}

func (u *Uplink) close() {
	u.body.end()
	if u.opened {
		for _, e := range u.extensions {
			e.handler.Closed()
		}
	}
}

// handlerOf returns nil if no extension handles the kind.
func (u *Uplink) handlerOf(kind byte) NodeHandler {
	for _, e := range u.extensions {
		if strings.IndexByte(e.kinds, kind) >= 0 {
			return e.handler
		}
	}
	return nil
}

// uplinkBody is the body of the node's request. It ends with the request's context, which net/http does not watch
// while it reads a body.
type uplinkBody struct {
	frames chan []byte
	ended  <-chan struct{}
	end    context.CancelFunc
	unread []byte
}

func (b *uplinkBody) Read(p []byte) (int, error) {
	if len(b.unread) == 0 {
		select {
		case b.unread = <-b.frames:
		case <-b.ended:
			return 0, errSessionEnded
		}
	}
	n := copy(p, b.unread)
	b.unread = b.unread[n:]
	return n, nil
}

func (b *uplinkBody) Close() error {
	b.end()
	return nil
}
