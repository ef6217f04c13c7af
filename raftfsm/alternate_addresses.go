package raftfsm

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"time"
)

// alternateDialDelay is the head start of a member's configured address.
const alternateDialDelay = 100 * time.Millisecond

func (s *streams) alternatesOf(peer PeerID, addr string) []string {
	if s.alternates == nil {
		return nil
	}
	return s.alternates(peer, addr)
}

// connect returns the first TLS connection to peer that succeeds, at addr or at one of its alternate addresses. The
// attempts overlap, because an address that the peer has left usually fails only by a timeout.
func (s *streams) connect(ctx context.Context, peer PeerID, addr string, protos ...string) (*tls.Conn, func(), error) {
	alternates := s.alternatesOf(peer, addr)
	if len(alternates) == 0 {
		return s.connectAt(ctx, peer, addr, protos...)
	}
	type attempt struct {
		conn    *tls.Conn
		untrack func()
		err     error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addresses, attempts := append([]string{addr}, alternates...), make(chan attempt)
	for i, address := range addresses {
		go func() {
			select {
			case <-ctx.Done():
				attempts <- attempt{err: ctx.Err()}
			case <-time.After(time.Duration(i) * alternateDialDelay):
				conn, untrack, err := s.connectAt(ctx, peer, address, protos...)
				attempts <- attempt{conn, untrack, err}
			}
		}()
	}
	var first attempt
	for range addresses {
		switch a := <-attempts; {
		case first.conn == nil && a.err != nil:
			first.err = errors.Join(first.err, a.err)
		case first.conn == nil:
			first = a
			cancel()
		case a.err == nil:
			a.untrack()
			_ = a.conn.Close() // Nothing was sent on it.
		}
	}
	return first.conn, first.untrack, first.err
}

// onAddressChange closes the connections to an address that a peer has left for one of its alternates. No host resets
// them, so TCP would retransmit their requests for about 15 minutes.
func (s *streams) onAddressChange(peer PeerID, from, to string) {
	if !slices.Contains(s.alternatesOf(peer, from), to) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.conns {
		if conn.RemoteAddr().String() == from {
			_ = conn.Close() // Its user gets an error and dials again.
		}
	}
}
