package nodeprobe

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"sort"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// A probe is a UDP datagram that starts with probePrefix. The acknowledgement is the datagram's length in four bytes, so
// it is smaller than the probe and cannot be mistaken for one.
const (
	probePort   = 10262
	probePrefix = "tripod-doctor"
	smallPacket = 100

	resendInterval = 100 * time.Millisecond
	// verdictAttempts decide whether a path works. searchAttempts only refine the size in the message.
	verdictAttempts, searchAttempts = 30, 2
)

func acknowledgePackets(listener *net.UDPConn) {
	buffer := make([]byte, 1<<16)
	for {
		n, sender, err := listener.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		if bytes.HasPrefix(buffer[:n], []byte(probePrefix)) {
			_, _ = listener.WriteToUDPAddrPort(binary.BigEndian.AppendUint32(nil, uint32(n)), sender) // The sender retries.
		}
	}
}

// probePaths returns the largest packet that reaches each target. The targets are what other nodes have reported, so
// those outside the pod network are ignored.
func probePaths(ctx context.Context, dial dialFunc, targets []netip.Addr, podCIDRs []netip.Prefix, mtu int) map[netip.Addr]int {
	targets = slices.DeleteFunc(slices.Clone(targets), func(target netip.Addr) bool {
		return !slices.ContainsFunc(podCIDRs, func(cidr netip.Prefix) bool { return cidr.Contains(target) })
	})
	sizes := health.Map(targets, func(target netip.Addr) int {
		return largestPacket(ctx, dial, netip.AddrPortFrom(target, probePort), mtu)
	})
	largest := map[netip.Addr]int{}
	for i, target := range targets {
		largest[target] = sizes[i]
	}
	return largest
}

// largestPacket returns the size of the largest IP packet, up to mtu, that target acknowledges. The kernel sets the
// don't-fragment bit until ICMP reports a smaller path MTU, so a path on which path MTU discovery works passes.
func largestPacket(ctx context.Context, dial dialFunc, target netip.AddrPort, mtu int) int {
	conn, err := dial(ctx, "udp", target.String())
	if err != nil {
		return 0
	}
	defer conn.Close()
	headers := 20 + 8
	if target.Addr().Is6() {
		headers = 40 + 8
	}
	arrives := func(size, attempts int) bool {
		for ; attempts > 0 && ctx.Err() == nil; attempts-- {
			if sendProbe(conn, max(size, smallPacket)-headers) {
				return true
			}
		}
		return false
	}
	switch {
	case !arrives(smallPacket, verdictAttempts):
		return 0
	case arrives(mtu, verdictAttempts):
		return mtu
	}
	return smallPacket + sort.Search(mtu-smallPacket, func(i int) bool { return !arrives(smallPacket+i+1, searchAttempts) })
}

// sendProbe sends one datagram, and reports whether one of that length is acknowledged within resendInterval.
func sendProbe(conn net.Conn, length int) bool {
	if conn.SetDeadline(time.Now().Add(resendInterval)) != nil {
		return false
	}
	buffer := make([]byte, length)
	copy(buffer, probePrefix)
	_, _ = conn.Write(buffer) // An error counts as a lost packet.
	for {
		n, err := conn.Read(buffer) // An ICMP error fails one read, and the next one waits for the deadline.
		if n == 4 && int(binary.BigEndian.Uint32(buffer)) == length {
			return true
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return false
		}
	}
}
