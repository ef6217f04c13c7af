package nodefeed

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// minSessionsForBatches is the number of nodes on a peer below which writes rarely coincide.
	minSessionsForBatches = 30
	leaseBatchInterval    = 500 * time.Millisecond // The SLO for a write is one second.
	eventBatchInterval    = 250 * time.Millisecond
	// A node sends one Event at a time. Only so many of them wait for a batch, so that its queue does not grow.
	delayedEventsPerSecond, delayedEventsBurst = 1, 6
)

// API is what sessions need from the API server. Its methods get the request that opened the session.
type API interface {
	// Allows reports whether the request would still be accepted, and for the same user.
	Allows(*http.Request) bool
	// Write authenticates, authorizes and stores a write. It calls awaitBatch before the costly part.
	Write(ctx context.Context, session *http.Request, w Write, awaitBatch func()) WriteResult
}

// Connect makes sessions carry writes, and end when their node loses its rights. Call it before the first request.
func (s *Server) Connect(api API) {
	s.api = api
	s.Extend(string(UpdateLease)+string(CreateEvent), func(session *Session) SessionHandler {
		return &writeHandler{server: s, session: session, delayedEvents: rate.NewLimiter(delayedEventsPerSecond, delayedEventsBurst)}
	})
}

// writeHandler serves the writes of one session.
type writeHandler struct {
	server        *Server
	session       *Session
	delayedEvents *rate.Limiter

	mu      sync.Mutex
	running int
	results []Frame
}

func (h *writeHandler) Receive(f Frame) error {
	write, err := parseWrite(f)
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running+len(h.results) == maxOpenWrites {
		return fmt.Errorf("the node has more than %d unanswered writes", maxOpenWrites)
	}
	h.running++
	go h.serve(f.Value, write)
	return nil
}

func (h *writeHandler) serve(id uint64, w Write) {
	result := h.server.api.Write(h.session.ctx, h.session.request, w, func() { h.awaitBatch(w.Kind) })
	if h.session.ctx.Err() != nil {
		return // The node repeats the write, and must not be told of a failure that the session's end has caused.
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running--
	h.results = append(h.results, result.frame(id))
	h.session.Wake()
}

func (h *writeHandler) awaitBatch(kind WriteKind) {
	switch {
	case h.server.sessionCount() < minSessionsForBatches:
	case kind == UpdateLease:
		h.server.leaseBatches.wait(leaseBatchInterval)
	case h.delayedEvents.Allow():
		h.server.eventBatches.wait(eventBatchInterval)
	}
}

func (h *writeHandler) WritePending(w io.Writer) error {
	h.mu.Lock()
	results := h.results
	h.results = nil
	h.mu.Unlock()
	for _, f := range results {
		if _, err := w.Write(f.Append(nil)); err != nil {
			return err
		}
	}
	return nil
}

// Close has nothing to do, because running writes end with the session's context.
func (*writeHandler) Close() {}
