package server

import (
	"errors"
	"net"
	"sync"
)

// These constants limit the TokenReviews that unauthenticated callers can cause.
const (
	maxInFlightTokenReviews  = 64 // in flight
	maxTokenReviewsPerSource = 8  // so that one pod or host cannot take all of them
	maxTokenBytes            = 64 << 10
)

var errTooManyReviews = errors.New("too many unknown bearer tokens are being checked; try again")

// tokenReviewLimiter bounds the TokenReviews in flight, in total and for each source address.
type tokenReviewLimiter struct {
	mu               sync.Mutex
	inFlight         int
	inFlightBySource map[string]int
}

// acquire takes a slot for the caller at remoteAddr (host:port), or returns errTooManyReviews without waiting.
func (l *tokenReviewLimiter) acquire(remoteAddr string) (release func(), err error) {
	source, _, _ := net.SplitHostPort(remoteAddr) // Callers without an address share one limit.
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.inFlight >= maxInFlightTokenReviews || l.inFlightBySource[source] >= maxTokenReviewsPerSource {
		return nil, errTooManyReviews
	}
	if l.inFlightBySource == nil {
		l.inFlightBySource = map[string]int{}
	}
	l.inFlight++
	l.inFlightBySource[source]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.inFlight--
		if l.inFlightBySource[source]--; l.inFlightBySource[source] == 0 {
			delete(l.inFlightBySource, source)
		}
	}, nil
}
