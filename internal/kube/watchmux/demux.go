package watchmux

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
)

// maxUnreadBytes is how far the reader of a watch may fall behind before the watch ends. The session never waits for a
// reader, because that would delay the other watches.
const maxUnreadBytes = 16 << 20

// Demux passes the frames of a node's session to its watches. The zero value is ready for use.
type Demux struct {
	mu      sync.Mutex
	session string // the ID of the open session, or empty
	slots   [slotCount]*Watch
}

// OpenSession replaces the current session, and returns the ID to send to the peer.
func (d *Demux) OpenSession() uint64 {
	id := rand.Uint64()
	d.replaceSession(strconv.FormatUint(id, 10))
	return id
}

// CloseSession ends the watches that have moved.
func (d *Demux) CloseSession() { d.replaceSession("") }

func (d *Demux) replaceSession(id string) {
	var moved []*Watch
	d.mu.Lock()
	d.session = id
	for _, w := range d.slots {
		if w != nil && w.moved {
			moved = append(moved, w)
		}
	}
	d.mu.Unlock()
	for _, w := range moved {
		w.Close()
	}
}

// Deliver passes the payload of a complete frame to its watch. It neither blocks nor keeps events.
func (d *Demux) Deliver(id uint64, events []byte) {
	d.mu.Lock()
	w := d.slots[id%slotCount]
	d.mu.Unlock()
	if w != nil && w.id == id && (len(events) == 0 || !w.receive(events)) {
		w.Close()
	}
}

// Watch is the part of a watch's response that arrives on a session.
type Watch struct {
	demux *Demux
	id    uint64
	moved bool // guarded by demux.mu; false until the trailer is read, which frames may precede

	mu       sync.Mutex
	changed  sync.Cond
	unread   bytes.Buffer
	ended    bool
	onEvents func([]byte)
	onEnd    func()
}

// NewWatch reserves a slot until the watch is closed. It returns nil if all slots are in use.
func (d *Demux) NewWatch() *Watch {
	d.mu.Lock()
	defer d.mu.Unlock()
	slot := slices.Index(d.slots[:], nil)
	if slot < 0 {
		return nil
	}
	w := &Watch{demux: d, id: rand.Uint64()/slotCount*slotCount + uint64(slot)}
	w.changed.L = &w.mu
	d.slots[slot] = w
	return w
}

// ID returns the value of WatchHeader.
func (w *Watch) ID() string { return strconv.FormatUint(w.id, 10) }

// MovedTo records the session that the trailer names. The watch must not be read unless its response was complete and had
// that trailer, because its events could follow a gap otherwise.
func (w *Watch) MovedTo(session string) {
	w.demux.mu.Lock()
	w.moved = true
	open := w.demux.session == session
	w.demux.mu.Unlock()
	if !open {
		w.Close()
	}
}

// receive reports whether the watch has accepted the events.
func (w *Watch) receive(events []byte) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.ended || w.unread.Len() >= maxUnreadBytes:
		return false
	case w.onEvents != nil:
		w.onEvents(events)
	default:
		w.unread.Write(events)
		w.changed.Signal()
	}
	return true
}

// Read returns io.EOF when the watch has ended and all of its events have been read.
func (w *Watch) Read(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.unread.Len() == 0 && !w.ended {
		w.changed.Wait()
	}
	n, err := w.unread.Read(b)
	if w.unread.Len() == 0 && w.unread.Cap() > maxPendingBytes {
		w.unread = bytes.Buffer{}
	}
	return n, err
}

// Notify replaces Read for a caller without a goroutine. The functions must not block, keep the slice or use the watch.
func (w *Watch) Notify(onEvents func([]byte), onEnd func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	onEvents(w.unread.Bytes())
	w.unread, w.onEvents, w.onEnd = bytes.Buffer{}, onEvents, onEnd
	if w.ended {
		onEnd()
	}
}

// Close ends the watch after the events that it has received, and frees its slot.
func (w *Watch) Close() {
	w.demux.mu.Lock()
	if slot := &w.demux.slots[w.id%slotCount]; *slot == w {
		*slot = nil
	}
	w.demux.mu.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ended && w.onEnd != nil {
		w.onEnd()
	}
	w.ended = true
	w.changed.Signal()
}
