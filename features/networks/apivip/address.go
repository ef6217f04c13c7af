package apivip

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/features/networks/vip"
	"github.com/tripod-cluster/tripod/internal/sockets"
)

// Address is the virtual IP as one peer manages it.
type Address struct {
	IP      string // empty if the cluster has no virtual IP
	APIPort int
	Log     *slog.Logger
}

// Feature announces the address on the leader, and transfers the leadership when the address's interface has no link.
// It has no tasks if the cluster has no virtual IP.
func (v Address) Feature(p *feature.Peer) feature.Feature {
	if v.IP == "" {
		return feature.Feature{Routes: v.Routes()}
	}
	var holding atomic.Bool
	hold := func(ctx context.Context, ready func()) error {
		h, err := v.newHolder()
		if err != nil {
			return err
		}
		if err := p.API.AwaitReady(ctx); err != nil {
			return nil //nolint:nilerr // ctx has ended
		}
		if err := h.AwaitLink(ctx); err != nil {
			return nil //nolint:nilerr // ctx has ended
		}
		ready()
		holding.Store(true)
		defer holding.Store(false)
		return h.Hold(ctx)
	}
	return feature.Feature{
		Routes:      v.Routes(),
		LeaderTasks: []feature.LeaderTask{{Name: "virtual-address", Run: hold}, v.handoverTask(p.Raft, p.Hosts.Peers, holding.Load)},
	}
}

// Release removes the address from this host, where a killed process may have left it.
func (v Address) Release() error {
	if v.IP == "" {
		return nil
	}
	h, err := v.newHolder()
	if err != nil {
		return err
	}
	return h.Release()
}

// Listen opens the API port on the virtual IP. It returns nil if the cluster has no virtual IP.
//
// systemd keeps the socket open. If this process is killed, new connections are not refused: they wait until the
// address moves to the next leader or the process restarts. The port on the host's own address is not kept open,
// because its clients can try another peer.
func (v Address) Listen() (net.Listener, error) {
	if v.IP == "" {
		sockets.Inherited("") // releases any sockets that systemd has kept
		return nil, nil
	}
	a, err := netip.ParseAddr(v.IP)
	if err != nil {
		return nil, fmt.Errorf("vip: %w", err)
	}
	at := netip.AddrPortFrom(a, uint16(v.APIPort))
	// The name contains the address, so that systemd releases a socket that was kept for a different address.
	prefix := "vip-" + strings.ReplaceAll(at.String(), ":", ".") + "-"
	l, err := vip.Listen(at, sockets.Inherited(prefix)["api"])
	if err != nil {
		return nil, err
	}
	if err := sockets.Keep(prefix+"api", l.(syscall.Conn)); err != nil {
		v.Log.Warn("connections to the virtual IP will be refused while this peer restarts", "error", err)
	}
	return l, nil
}

func (v Address) newHolder() (*announce.Holder, error) {
	a, err := netip.ParseAddr(v.IP)
	if err != nil {
		return nil, fmt.Errorf("vip: %w", err)
	}
	return announce.New(a, v.Log), nil
}
