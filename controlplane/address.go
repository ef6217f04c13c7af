package controlplane

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/announce"
	"github.com/tripod-cluster/tripod/controlplane/vip"
	"github.com/tripod-cluster/tripod/internal/sockets"
)

func (p *Peer) releaseVIP() error {
	if p.id.Cluster.VIP == "" {
		return nil
	}
	h, err := p.vip()
	if err != nil {
		return err
	}
	return h.Release()
}

// listenVIP opens the API port on the virtual IP. It returns nil if the cluster has no virtual IP.
//
// systemd keeps the socket open. If this process is killed, new connections are not refused: they wait until the
// address moves to the next leader or the process restarts. The port on the host's own address is not kept open,
// because its clients can try another peer.
func (p *Peer) listenVIP() (net.Listener, error) {
	if p.id.Cluster.VIP == "" {
		sockets.Inherited("") // releases any sockets that systemd has kept
		return nil, nil
	}
	a, err := parseAddr(p.id.Cluster.VIP)
	if err != nil {
		return nil, fmt.Errorf("vip: %w", err)
	}
	at := netip.AddrPortFrom(a, uint16(p.cfg.APIPort))
	// The name contains the address, so that systemd releases a socket that was kept for a different address.
	prefix := "vip-" + strings.ReplaceAll(at.String(), ":", ".") + "-"
	l, err := vip.Listen(at, sockets.Inherited(prefix)["api"])
	if err != nil {
		return nil, err
	}
	if err := sockets.Keep(prefix+"api", l.(syscall.Conn)); err != nil {
		p.log.Warn("connections to the virtual IP will be refused while this peer restarts", "error", err)
	}
	return l, nil
}

func (p *Peer) vip() (*announce.Holder, error) {
	a, err := parseAddr(p.id.Cluster.VIP)
	if err != nil {
		return nil, fmt.Errorf("vip: %w", err)
	}
	return announce.New(a, p.log), nil
}
