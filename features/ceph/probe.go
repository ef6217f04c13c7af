package ceph

import (
	"context"
	"io"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	probeTimeout        = 3 * time.Second
	maxConcurrentProbes = 256
	// banner is what a daemon sends first on each connection of protocol version 2.
	banner = "ceph v2\n"
)

// Reachability is what a connection to a daemon shows. Ceph's own maps follow a failure only after 5 to 25 seconds.
type Reachability int

const (
	// Unreachable means that nothing has accepted the connection.
	Unreachable Reachability = iota
	// Silent means that the daemon's host has accepted the connection. The daemon is frozen, or only slow.
	Silent
	// Answering means that the daemon runs.
	Answering
)

// Probe connects to daemons at the same time, and returns the result for each address.
func Probe(ctx context.Context, addresses []netip.AddrPort) []Reachability {
	results := make([]Reachability, len(addresses))
	var probes errgroup.Group
	probes.SetLimit(maxConcurrentProbes)
	for i, address := range addresses {
		probes.Go(func() error {
			results[i] = probe(ctx, address)
			return nil
		})
	}
	_ = probes.Wait() // No probe returns an error.
	return results
}

func probe(ctx context.Context, address netip.AddrPort) Reachability {
	if !address.IsValid() {
		return Unreachable
	}
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address.String())
	if err != nil {
		return Unreachable
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(probeTimeout)); err != nil {
		return Silent
	}
	received := make([]byte, len(banner))
	if _, err := io.ReadFull(conn, received); err != nil || string(received) != banner {
		return Silent
	}
	return Answering
}
