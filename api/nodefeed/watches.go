package nodefeed

import (
	"context"
	"io"
	"slices"
	"sync"

	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// frameWatch belongs to package watchmux. A node sends it once, with the session's ID as its value. From the peer, the value
// is the ID of a watch, and the payload is a part of its response.
const frameWatch = 'w'

// CarryWatches lets the API server move the nodes' watches to their sessions. Call it before the first request.
func (s *Server) CarryWatches() {
	s.Extend(string(frameWatch), func(session *Session) SessionHandler {
		return watchSender{session, watchmux.From(session.Context())}
	})
}

type watchSender struct {
	session *Session
	mux     *watchmux.Mux // nil if the session is audited
}

func (w watchSender) Receive(f Frame) error {
	if w.mux != nil {
		w.mux.OnPending(w.session.Wake)
		w.mux.Open(f.Value, func(b []byte, id uint64, events []byte) []byte { return appendFrame(b, frameWatch, 0, id, events) })
	}
	return nil
}

func (w watchSender) WritePending(out io.Writer) error {
	if w.mux == nil {
		return nil
	}
	return w.mux.Drain(out)
}

// Close leaves the Mux to the API server, which owns it.
func (watchSender) Close() {}

// CarryWatches lets the watches of d move to the node's sessions, beginning with the next one.
func (r *Receiver) CarryWatches(d *watchmux.Demux) { r.Extend(string(frameWatch), watchReceiver{d}) }

type watchReceiver struct{ demux *watchmux.Demux }

func (w watchReceiver) Opened(u *Uplink) {
	if u.Accepts(frameWatch) {
		_ = u.Send(context.Background(), Frame{Kind: frameWatch, Value: w.demux.OpenSession()}) // It fails only if the session has ended.
	}
}

func (w watchReceiver) Receive(f Frame) error {
	w.demux.Deliver(f.Value, f.Payload)
	return nil
}

func (w watchReceiver) Closed() { w.demux.CloseSession() }

var watchPayloads = sync.Pool{New: func() any { return new([]byte) }}

// readWatchFrame lends the payload to the handler, since these frames are most of what a node receives.
func readWatchFrame(in io.Reader, f Frame, length uint32, handler NodeHandler) error {
	buffer := watchPayloads.Get().(*[]byte)
	defer watchPayloads.Put(buffer)
	*buffer = slices.Grow((*buffer)[:0], int(length))
	f.Payload = (*buffer)[:length]
	if _, err := io.ReadFull(in, f.Payload); err != nil {
		return err
	}
	return handler.Receive(f)
}
