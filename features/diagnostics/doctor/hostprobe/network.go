package hostprobe

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
)

const (
	networkAttempts = 3
	attemptTimeout  = time.Second
	// lateReplyWait is how long further machines may take to reply after the first.
	lateReplyWait = 200 * time.Millisecond
	maxClaimants  = 16
)

// Retry calls attempt until it succeeds, so that one lost packet is no finding. It returns the last error.
func Retry(ctx context.Context, attempt func(context.Context) error) (err error) {
	for range networkAttempts {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		err = attempt(ctx)
		cancel()
		if err == nil {
			break
		}
	}
	return err
}

// Connect completes a TCP handshake, and sends no data.
func Connect(ctx context.Context, dial func(ctx context.Context, protocol, address string) (net.Conn, error), target netip.AddrPort) error {
	return Retry(ctx, func(ctx context.Context) error {
		conn, err := dial(ctx, "tcp", target.String())
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// Claimants returns the MAC addresses of the other machines that claim an address by ARP or NDP. Unlike announce.Probe, it
// ignores the requests of other hosts, which may be probing the same address.
func Claimants(ctx context.Context, address netip.Addr) ([]string, error) {
	return claimants(ctx, address, networkAttempts)
}

func claimants(ctx context.Context, address netip.Addr, attempts int) (macs []string, _ error) {
	link, err := announce.Interface(address)
	if err != nil {
		return nil, err
	}
	claims := make(chan string, maxClaimants)
	conn, err := announce.Open(link, address, func(a announce.Advertisement) {
		if a.Addr == address && !a.Asks && len(claims) < cap(claims) { // This is the only sender.
			claims <- a.From.String()
		}
	})
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	for range attempts {
		if err := errors.Join(ctx.Err(), conn.Probe(address)); err != nil {
			return nil, err
		}
		select {
		case first := <-claims:
			time.Sleep(lateReplyWait)
			macs = append(macs, first)
			for range len(claims) {
				macs = append(macs, <-claims)
			}
			slices.Sort(macs)
			return slices.Compact(macs), nil
		case <-time.After(attemptTimeout):
		}
	}
	return nil, nil
}

// VirtualIP probes the virtual IP of the API from a peer. vip is empty if the cluster has none.
func VirtualIP(ctx context.Context, vip string, port int) *doctor.VIPProbe {
	address, err := netip.ParseAddr(vip)
	if err != nil {
		return &doctor.VIPProbe{}
	}
	probe := &doctor.VIPProbe{Address: address}
	if err := Connect(ctx, (&net.Dialer{}).DialContext, netip.AddrPortFrom(address, uint16(port))); err != nil {
		probe.ConnectError = err.Error()
	}
	if err := findHolders(ctx, probe); err != nil {
		probe.ProbeError = err.Error()
	}
	return probe
}

func findHolders(ctx context.Context, probe *doctor.VIPProbe) error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range interfaces {
		probe.OwnMACs = append(probe.OwnMACs, i.HardwareAddr.String())
	}
	if probe.Held, probe.Configured, err = announce.Has(nil, probe.Address); err != nil {
		return err
	}
	probe.Claimants, err = claimants(ctx, probe.Address, 1) // Every peer asks, and the holder expects no reply.
	return err
}
