package requestmemory

import (
	"context"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// openCost is the memory of a request that waits: its goroutines, buffers and connection.
	openCost = 96 << 10
	// These are for each byte of the URL, whose selectors are parsed, and of the headers.
	urlCost, headerCost = 40, 4
	// compressorCost is the state of gzip, which a watch keeps while its client does not read.
	compressorCost = 1 << 20
	// smallEventMemory is the memory of a watch event that openCost covers.
	smallEventMemory = 32 << 10
	// blockedAfter is the time after which the write of a larger event must reserve its memory.
	blockedAfter = time.Second
)

// OpenRequests bounds the requests that stay open, such as watches, followed logs and exec sessions. Priority and fairness
// does not count them, so a client that leaks them would end the peer.
type OpenRequests struct{ requests, compressors *Budget }

// NewOpenRequests returns the budgets of a peer with that much memory, in bytes.
func NewOpenRequests(memory int64) *OpenRequests {
	return &OpenRequests{requests: NewBudget(memory / 2), compressors: NewBudget(memory / 32)}
}

type openKey struct{}

// Serve calls next while the request holds its memory. It returns an error with the status 429 instead if that does not fit.
func (o *OpenRequests) Serve(w http.ResponseWriter, r *http.Request, next http.Handler) error {
	open := o.requests.NewReservation(r.Context())
	defer open.Release()
	if !open.TryGrow(openMemory(r)) {
		return apierrors.NewTooManyRequests("this user has too many watches and streams open on this peer: "+
			"close those that are not needed, or give the peers more memory", 1)
	}
	if r.URL.Query().Has("sendInitialEvents") && r.Header.Get("Accept-Encoding") != "" { // Upstream compresses no other watch.
		compressor := o.compressors.NewReservation(r.Context())
		defer compressor.Release()
		if !compressor.TryGrow(compressorCost) {
			r.Header.Del("Accept-Encoding")
		}
	}
	next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), openKey{}, o)))
	return nil
}

func openMemory(r *http.Request) int64 {
	memory := openCost + urlCost*len(r.URL.RawQuery)
	for name, values := range r.Header {
		for _, value := range values {
			memory += headerCost * (len(name) + len(value))
		}
	}
	return int64(memory)
}

// sendUnreserved sends an event that is too common to wait for memory. If its write blocks, it reserves the memory then, or
// ends the watch.
func (w *watch) sendUnreserved(ctx context.Context, memory int64, send func() error) error {
	o, isLimited := ctx.Value(openKey{}).(*OpenRequests)
	if !isLimited {
		return send()
	}
	reserved := make(chan *Reservation, 1)
	blocked := time.AfterFunc(blockedAfter, func() {
		reservation := o.requests.NewReservation(ctx)
		if !reservation.TryGrow(memory) {
			// This fails only for a response within this process.
			_ = http.NewResponseController(w.response).SetWriteDeadline(time.Now())
		}
		reserved <- reservation
	})
	defer func() {
		if !blocked.Stop() {
			(<-reserved).Release()
		}
	}()
	return send()
}
