package server

import (
	"errors"
	"net"
	"sync"
)

// These constants limit the TokenReviews that unauthenticated callers can cause.
const (
	maxReviews          = 64 // in flight
	maxReviewsPerSource = 8  // so that one pod or host cannot take all of them
	maxTokenBytes       = 64 << 10
)

var errTooManyReviews = errors.New("too many unknown bearer tokens are being checked; try again")

// reviewLimiter bounds the TokenReviews in flight, in total and for each source address.
type reviewLimiter struct {
	mu       sync.Mutex
	total    int
	bySource map[string]int
}

// acquire takes a slot for the caller at remoteAddr (host:port), or returns errTooManyReviews without waiting.
func (l *reviewLimiter) acquire(remoteAddr string) (release func(), err error) {
	source, _, _ := net.SplitHostPort(remoteAddr) // Callers without an address share one limit.
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= maxReviews || l.bySource[source] >= maxReviewsPerSource {
		return nil, errTooManyReviews
	}
	if l.bySource == nil {
		l.bySource = map[string]int{}
	}
	l.total++
	l.bySource[source]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.total--
		if l.bySource[source]--; l.bySource[source] == 0 {
			delete(l.bySource, source)
		}
	}, nil
}
