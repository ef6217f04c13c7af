package announce

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
)

const (
	// probeCount and probeInterval follow RFC 5227 section 1.1, except that the wait after the last probe is also
	// probeInterval instead of two seconds.
	probeCount    = 3
	probeInterval = time.Second
)

// Probe checks by ARP or NDP whether another machine uses addr, and returns that machine's MAC address. It returns nil
// after a few seconds without a reply. Even a host whose firewall drops all other traffic replies.
func Probe(ctx context.Context, addr netip.Addr) (net.HardwareAddr, error) {
	addr = addr.Unmap()
	link, err := Interface(addr)
	if err != nil {
		return nil, err
	}
	conn, received, err := watchAddr(link, addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for range probeCount {
		if err := conn.Probe(addr); err != nil {
			return nil, err
		}
		for timeout := time.After(probeInterval); timeout != nil; {
			select {
			case <-ctx.Done():
				return nil, ctx.Err()
			case w := <-received: // The sender has the address or is about to take it.
				if !w.FromThisHost() {
					return w.From, nil
				}
			case <-timeout:
				timeout = nil
			}
		}
	}
	return nil, nil
}

// watchAddr opens a Conn and returns a channel of the advertisements for addr.
func watchAddr(link netlink.Link, addr netip.Addr) (*Conn, <-chan Advertisement, error) {
	received := make(chan Advertisement, 4)
	conn, err := Open(link, addr, func(w Advertisement) {
		if w.Addr != addr {
			return
		}
		select {
		case received <- w:
		default:
		}
	})
	return conn, received, err
}
