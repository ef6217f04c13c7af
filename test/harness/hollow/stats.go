package hollow

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// Stats counts what the nodes of a Cluster do and see. It is safe for concurrent use.
type Stats struct {
	ReadyPods     atomic.Int64 // pods that their node's watch shows as ready
	StartedPods   atomic.Int64 // pods that arrived as pending
	DisruptedPods atomic.Int64 // watch events with a healthy pod that the control plane has marked as not ready
	SliceEvents   atomic.Int64 // EndpointSlice changes received, summed over the nodes
	Relists       atomic.Int64 // watches of built-in resources that could not resume
	BrokenStreams atomic.Int64 // watches and streams that are waiting to be opened
	MovingWatches atomic.Int64 // watches that are still in their requests, but will move to a session

	mu        sync.Mutex
	calls     map[string]*Calls
	lastError error
}

// Calls describes the requests of one method and resource.
type Calls struct {
	Mutating  bool
	Failures  int
	Latencies []time.Duration
}

// Record adds a request. One that the server did not serve counts as if it had timed out, so that shedding load does not
// improve the percentiles.
func (s *Stats) Record(method, kind string, latency time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.lastError = err
	}
	if s.calls == nil {
		return
	}
	c := s.calls[method+" "+kind]
	if c == nil {
		c = &Calls{Mutating: method != http.MethodGet}
		s.calls[method+" "+kind] = c
	}
	if err != nil && !hasStatus(err, http.StatusForbidden) && !hasStatus(err, http.StatusNotFound) && !hasStatus(err, http.StatusConflict) {
		c.Failures++
		latency = requestTimeout
	}
	c.Latencies = append(c.Latencies, latency)
}

// During returns the requests that ended while f ran, by method and resource.
func (s *Stats) During(f func()) map[string]*Calls {
	calls := map[string]*Calls{}
	s.mu.Lock()
	s.calls = calls
	s.mu.Unlock()
	f()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls = nil
	return calls
}

func (s *Stats) recordError(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastError = err
}

// LastError returns the latest error of any node, or nil.
func (s *Stats) LastError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastError
}
