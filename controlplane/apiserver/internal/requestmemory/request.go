package requestmemory

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// Negligible is the memory up to which a request reserves nothing, so that heartbeats and ordinary objects never wait.
	Negligible = 1 << 20
	// streamedCost is the memory for each stored byte of an object that is encoded and sent on its own.
	streamedCost = 8
	// eventWriteTimeout is the time for which a client that does not read can hold the memory of a large watch event.
	eventWriteTimeout = 30 * time.Second
)

// A Request lets the storage layer reserve memory for a request, through its context.
type Request struct {
	Reservation *Reservation
	// ListCost is the memory for each stored byte of a list that is decoded and encoded as a whole.
	ListCost int64
	// MaxListMemory is the memory from which such a list is refused.
	MaxListMemory int64

	listMemory atomic.Int64
}

type requestKey struct{}

// WithRequest returns a context for Hold and for the functions that reserve memory for a list.
func WithRequest(ctx context.Context, r *Request) context.Context {
	return context.WithValue(ctx, requestKey{}, r)
}

// Hold keeps a request's reservation until release is called. Upstream answers a write that has timed out or was cancelled,
// but cannot stop the work on it.
func Hold(ctx context.Context) (release func()) {
	if r, ok := ctx.Value(requestKey{}).(*Request); ok && r.Reservation.Retain() {
		return r.Reservation.Release
	}
	return func() {}
}

// ReserveStreamedList waits for the memory of a list that is sent item by item, given the stored size of its largest item.
func ReserveStreamedList(ctx context.Context, largestItem int) error {
	r, ok := ctx.Value(requestKey{}).(*Request)
	if memory := streamedCost * int64(largestItem); ok && memory > Negligible {
		return r.Reservation.Grow(ctx, memory)
	}
	return nil
}

// ReserveWholeList waits for the memory of a list that is decoded as a whole, or of one more part of it.
func ReserveWholeList(ctx context.Context, storedBytes int) error {
	r, ok := ctx.Value(requestKey{}).(*Request)
	if !ok || r.ListCost == 0 {
		return nil
	}
	memory := r.ListCost * int64(storedBytes)
	switch total := r.listMemory.Add(memory); {
	case total > r.MaxListMemory:
		return apierrors.NewRequestEntityTooLargeError(fmt.Sprintf(
			"in this format, this peer can answer with at most %d MiB of objects: select fewer, or ask for smaller pages "+
				"(the parameter limit, or kubectl's --chunk-size)", r.MaxListMemory/r.ListCost>>20))
	case total-memory > Negligible: // Lists that hold memory for their earlier parts would wait for each other.
		if !r.Reservation.TryGrow(memory) {
			return tooManyRequests()
		}
	case total > Negligible:
		return r.Reservation.Grow(ctx, memory)
	}
	return nil
}

type watchKey struct{}

type watch struct {
	budget   *Budget
	response http.ResponseWriter
}

// WithWatch returns a context for SendEvent.
func WithWatch(ctx context.Context, events *Budget, response http.ResponseWriter) context.Context {
	return context.WithValue(ctx, watchKey{}, &watch{budget: events, response: response})
}

// SendEvent calls send, which encodes and writes the watch event of an object. For a large object, it first waits for memory,
// and limits the time of the write.
func SendEvent(ctx context.Context, storedBytes int, send func() error) error {
	memory := streamedCost * int64(storedBytes)
	if memory <= smallEventMemory {
		return send()
	}
	w, ok := ctx.Value(watchKey{}).(*watch)
	if !ok {
		return send()
	}
	if memory <= Negligible {
		return w.sendUnreserved(ctx, memory, send)
	}
	reservation := w.budget.NewReservation(ctx)
	defer reservation.Release()
	if err := reservation.Grow(ctx, memory); err != nil {
		return err
	}
	response := http.NewResponseController(w.response)
	if response.SetWriteDeadline(time.Now().Add(eventWriteTimeout)) != nil {
		return send() // A response within this process has no deadline.
	}
	if err := send(); err != nil {
		return err
	}
	return response.SetWriteDeadline(time.Time{})
}
