package dataplane

import (
	"context"
	"slices"
	"sync"
	"time"
)

// staleFlows says which UDP services need their tracked flows looked at when was (nil: new) becomes is (nil: gone).
// A flow pins a client's source port to a backend for as long as datagrams come; so it has to go when its backend
// has, and when it was opened before there was any backend. A TCP service is returned when the host of a backend
// has stopped answering: an unanswered attempt would pin its source port to that backend for two minutes.
func staleFlows(was, is *Service) []*Service {
	switch {
	case was == nil && is == nil:
		return nil
	case is == nil:
		if was.Protocol != UDP {
			return nil
		}
		empty := *was
		empty.Endpoints = nil
		return []*Service{&empty}
	case is.Protocol == TCP && was != nil && fellSilent(was, is):
		return []*Service{is}
	case is.Protocol != UDP:
		return nil
	case was == nil:
		return []*Service{is}
	}
	var out []*Service
	if !slices.Equal(was.VirtualAddrs(), is.VirtualAddrs()) || was.NodePort != is.NodePort {
		empty := *was
		empty.Endpoints = nil
		out = append(out, &empty)
	}
	now, before := is.Serving(), was.Serving()
	lost := len(before) == 0 && len(now) > 0
	for a := range before {
		if !now[a] {
			lost = true
		}
	}
	if lost || len(out) > 0 {
		out = append(out, is)
	}
	return out
}

// fellSilent reports whether a backend that served before is now avoided because its host does not answer.
func fellSilent(was, is *Service) bool {
	if !slices.ContainsFunc(is.Endpoints, func(e Endpoint) bool { return e.Silent }) {
		return false
	}
	now, before := is.Serving(), was.Serving()
	return slices.ContainsFunc(is.Endpoints, func(e Endpoint) bool { return e.Silent && before[e.Addr] && !now[e.Addr] })
}

func udpOnly(all []*Service) []*Service {
	var out []*Service
	for _, s := range all {
		if s.Protocol == UDP {
			out = append(out, s)
		}
	}
	return out
}

// flowQueue collects the Services whose conntrack entries need cleaning, so that one read of the table serves them all.
type flowQueue struct {
	wake chan struct{} // capacity 1; nil if there is no FlowCleaner

	mu      sync.Mutex
	pending []*Service // oldest first; an item stays until its flows are cleaned
}

func (q *flowQueue) add(services []*Service) {
	if q.wake == nil || len(services) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append(q.pending, services...)
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *flowQueue) peek() []*Service {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Clip(q.pending)
}

func (q *flowQueue) removeOldest(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append([]*Service(nil), q.pending[n:]...)
}

func (q *flowQueue) idle() bool { return len(q.peek()) == 0 }

// cleanFlows serves the flowQueue until ctx ends. It has its own goroutine, because reading the conntrack table takes
// time in proportion to the node's traffic.
func (d *Dataplane) cleanFlows(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.flows.wake:
		}
		start, services := time.Now(), d.flows.peek()
		if len(services) == 0 {
			continue
		}
		var n int
		var err error
		if c, ok := d.cfg.Flows.(ConcurrentFlowCleaner); ok {
			n, err = c.CleanConcurrently(ctx, services, d.programmed)
		} else {
			n, err = d.cfg.Flows.Clean(ctx, services)
		}
		d.metrics.flows.Add(float64(n))
		if err != nil && ctx.Err() == nil {
			d.metrics.errors.Inc()
			d.log.Warn("cannot delete stale UDP conntrack entries; datagrams may go to a removed endpoint until the entries expire", "services", len(services), "err", err)
		}
		d.flows.removeOldest(len(services))
		select { // The pause keeps a rollout from occupying a whole CPU.
		case <-ctx.Done():
		case <-time.After(min(time.Since(start), time.Second)):
		}
	}
}

// programmed returns the version of a Service that the kernel has, or nil. If the Service has a pending change, it waits
// for any write in progress.
func (d *Dataplane) programmed(id ID) *Service {
	lookup := func() (s *Service, changing bool) {
		d.mu.Lock()
		defer d.mu.Unlock()
		if r := d.services[id]; r != nil {
			return r.done, r.dirty
		}
		return nil, false
	}
	s, changing := lookup()
	if changing {
		d.backendMu.Lock()
		defer d.backendMu.Unlock()
		s, _ = lookup()
	}
	return s
}
