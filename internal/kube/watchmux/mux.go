package watchmux

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync"
)

// maxPendingBytes is the amount of unsent frames from which the watches of a session wait.
const maxPendingBytes = 32 << 10

var errSessionEnded = errors.New("the session has ended")

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Source is the peer's side of a watch.
type Source interface {
	// MoveTo sends all later events to out, and closes out when the watch ends. It returns false if it cannot do that now.
	// It must not block, or call out itself.
	MoveTo(out *Writer) bool
	// Refresh is called periodically. It may write a bookmark, which it need not flush.
	Refresh()
	// Stop ends the watch without blocking.
	Stop()
}

// AppendFrame appends a frame in the session's format.
type AppendFrame func(b []byte, id uint64, events []byte) []byte

// Mux collects the frames of the watches of one session. It has no goroutine, and no buffer while it is idle.
type Mux struct {
	mu          sync.Mutex
	drained     sync.Cond
	session     uint64
	wake        func()
	appendFrame AppendFrame // nil before Open
	closed      bool
	pending     *[]byte
	slots       [slotCount]*Writer
}

type muxKey struct{}

// WithMux returns a new Mux, and a context in which From finds it. The caller must close the Mux.
func WithMux(ctx context.Context) (context.Context, *Mux) {
	m := &Mux{wake: func() {}}
	m.drained.L = &m.mu
	return context.WithValue(ctx, muxKey{}, m), m
}

// From returns the Mux of a session's context, or nil.
func From(ctx context.Context) *Mux {
	m, _ := ctx.Value(muxKey{}).(*Mux)
	return m
}

// OnPending sets the function that causes a later call of Drain. It must not block.
func (m *Mux) OnPending(wake func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.wake = wake
}

// Open lets watches move to the session. The node has chosen its ID.
func (m *Mux) Open(session uint64, format AppendFrame) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.session, m.appendFrame = session, format
}

// Drain writes the pending frames. After an error it closes m, because later events would follow a gap.
func (m *Mux) Drain(w io.Writer) error {
	m.mu.Lock()
	frames := m.pending
	m.pending = nil
	m.drained.Broadcast()
	m.mu.Unlock()
	if frames == nil {
		return nil
	}
	if _, err := w.Write(*frames); err != nil {
		m.Close()
		return err // The HTTP/2 server may still be reading the buffer.
	}
	if cap(*frames) <= 4*maxPendingBytes {
		*frames = (*frames)[:0]
		buffers.Put(frames)
	}
	return nil
}

// Add moves a watch to the session if that is possible now, and returns the value of SessionTrailer.
func (m *Mux) Add(id uint64, source Source) (session string, moved bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	w, previous := &Writer{mux: m, id: id, source: source}, m.slots[id%slotCount]
	if m.appendFrame == nil || m.closed || m.isFull() || !source.MoveTo(w) {
		return "", false
	}
	if previous != nil {
		previous.source.Stop()
	}
	m.slots[id%slotCount] = w
	return strconv.FormatUint(m.session, 10), true
}

// isFull must be called with mu held.
func (m *Mux) isFull() bool { return m.pending != nil && len(*m.pending) >= maxPendingBytes }

// Refresh refreshes all watches, and sends their bookmarks in one write.
func (m *Mux) Refresh() {
	m.mu.Lock()
	slots := m.slots
	m.mu.Unlock()
	for _, w := range slots {
		if w != nil {
			w.source.Refresh()
		}
	}
	m.flush()
}

func (m *Mux) flush() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.wake()
}

// Close stops all watches.
func (m *Mux) Close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed, m.pending = true, nil
	m.drained.Broadcast()
	for _, w := range m.slots {
		if w != nil {
			w.source.Stop()
		}
	}
}

// queue adds a frame, unless m is closed. The caller holds mu.
func (m *Mux) queue(id uint64, events []byte) error {
	if m.closed {
		return errSessionEnded
	}
	if m.pending == nil {
		m.pending = buffers.Get().(*[]byte)
	}
	*m.pending = m.appendFrame(*m.pending, id, events)
	return nil
}

// Writer receives the events of one watch.
type Writer struct {
	mux    *Mux
	id     uint64
	source Source
}

// Write queues whole events. If the session has too much to send, it first waits for one Drain. It does not wait again, so
// a busy watch cannot starve another one.
func (w *Writer) Write(events []byte) (int, error) {
	if len(events) == 0 {
		return 0, nil
	}
	m := w.mux
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isFull() {
		m.wake()
		m.drained.Wait()
	}
	if err := m.queue(w.id, events); err != nil {
		return 0, err
	}
	return len(events), nil
}

// Flush has the queued events sent.
func (w *Writer) Flush() { w.mux.flush() }

// Close tells the node that the watch has ended, and stops its Source.
func (w *Writer) Close() {
	m := w.mux
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.slots[w.id%slotCount] == w {
		m.slots[w.id%slotCount] = nil
	}
	w.source.Stop()
	_ = m.queue(w.id, nil) // The end of the session also ends the watch.
	m.wake()
}
