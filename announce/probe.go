package announce

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
)

const (
	// probeTimes and probeEvery are those of RFC 5227 section 1.1. The wait after the last
	// probe is probeEvery too, where the RFC has two seconds.
	probeTimes = 3
	probeEvery = time.Second
)

// Probe asks the network whether another machine has an address, and returns the Ethernet
// address of that one; nil when nobody answers, which takes a few seconds. A host that drops
// everything else answers this as well.
func Probe(ctx context.Context, addr netip.Addr) (net.HardwareAddr, error) {
	addr = addr.Unmap()
	link, err := Interface(addr)
	if err != nil {
		return nil, err
	}
	wire, words, err := about(link, addr)
	if err != nil {
		return nil, err
	}
	defer wire.Close()
	for range probeTimes {
		if err := wire.Ask(addr); err != nil {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case w := <-words: // it has the address, or is about to take it
			return w.From, nil
		case <-time.After(probeEvery):
		}
	}
	return nil, nil
}

// about opens a Wire that delivers what is said of one address.
func about(link netlink.Link, addr netip.Addr) (*Wire, <-chan Word, error) {
	words := make(chan Word, 4)
	wire, err := Open(link, addr, func(w Word) {
		if w.Addr != addr {
			return
		}
		select {
		case words <- w:
		default:
		}
	})
	return wire, words, err
}
