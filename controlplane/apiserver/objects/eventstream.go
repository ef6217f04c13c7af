package objects

import (
	"net/http"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// eventStream writes the events of a watch to its response, after the handoff.
type eventStream struct {
	response   http.ResponseWriter
	session    *watchmux.Writer // replaces response when the watch has moved
	encoder    *eventEncoder
	buffer     eventBuffer
	writeBegan atomic.Pointer[time.Time] // nil unless a write is in progress
}

func newEventStream(response http.ResponseWriter, encoder *eventEncoder) *eventStream {
	return &eventStream{response: response, encoder: encoder}
}

// add buffers an event until the next flush.
func (s *eventStream) add(kind watch.EventType, o runtime.Object) (err error) {
	b := s.buffer.acquire()
	*b, err = s.encoder.appendEvent(*b, kind, o)
	return err
}

// flush sends the buffered events. It returns errClosed if the client has gone, and does nothing if s is nil.
func (s *eventStream) flush() error {
	if s == nil || s.buffer.isEmpty() {
		return nil
	}
	s.writeBegan.Store(new(time.Now()))
	defer s.writeBegan.Store(nil)
	if s.hasMoved() {
		defer s.session.Flush()
		if s.buffer.drainTo(s.session) != nil {
			return errClosed
		}
	} else if s.buffer.drainTo(s.response) != nil || http.NewResponseController(s.response).Flush() != nil {
		return errClosed
	}
	return nil
}

func (s *eventStream) hasMoved() bool { return s != nil && s.session != nil }

// isStalled reports whether a write has been blocked for stallTimeout. Any goroutine may call it.
func (s *eventStream) isStalled() bool {
	began := s.writeBegan.Load()
	return began != nil && time.Since(*began) >= stallTimeout
}
