package dataplane

import (
	"context"
	"slices"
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

func (d *Dataplane) cleanFlows(ctx context.Context, services []*Service) {
	if d.cfg.Flows == nil || len(services) == 0 {
		return
	}
	n, err := d.cfg.Flows.Clean(ctx, services)
	d.metrics.flows.Add(float64(n))
	if err != nil {
		d.metrics.errors.Inc()
		d.log.Warn("cannot delete stale UDP conntrack entries; datagrams may go to a removed endpoint until the entries expire", "services", len(services), "err", err)
	}
}
