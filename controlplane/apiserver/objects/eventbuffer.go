package objects

import (
	"io"
	"sync"
)

// eventWriteSize is the amount of encoded events from which they are written although more are ready.
const eventWriteSize = 32 << 10

var eventBytesPool = sync.Pool{New: func() any { return new([]byte) }}

// eventBuffer combines the events of a burst into large writes. The HTTP/2 server buffers only 4 KiB of a response, and
// passes each such piece through two more goroutines. An empty buffer holds no memory.
type eventBuffer struct{ data *[]byte }

func (b *eventBuffer) isEmpty() bool { return b.data == nil }
func (b *eventBuffer) isFull() bool  { return b.data != nil && len(*b.data) >= eventWriteSize }

// acquire returns the slice to append to.
func (b *eventBuffer) acquire() *[]byte {
	if b.data == nil {
		b.data = eventBytesPool.Get().(*[]byte)
	}
	return b.data
}

// drainTo writes the contents to w and empties the buffer.
func (b *eventBuffer) drainTo(w io.Writer) error {
	data := b.data
	if data == nil {
		return nil
	}
	b.data = nil
	_, err := w.Write(*data)
	// After a failed write, the HTTP/2 server may still be reading the slice.
	if err == nil && cap(*data) <= 4*eventWriteSize {
		*data = (*data)[:0]
		eventBytesPool.Put(data)
	}
	return err
}
