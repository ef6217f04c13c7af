package network

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

const (
	tunnelName = "tripod.vxlan"
	tunnelVNI  = 1
)

// uplinkForPeerRoutes adapts an uplink to the interfaces through which the host reaches its tunnel peers. They differ from the
// interface with the node IP if that IP is on a loopback interface, or if another interface has the route to other
// subnets.
func uplinkForPeerRoutes(up uplink, peers []tunnelPeer) uplink {
	used := map[int]bool{}
	for _, p := range peers {
		bound, err := netlink.RouteGetWithOptions(p.remote.AsSlice(), &netlink.RouteGetOptions{SrcAddr: up.ip.AsSlice(), Oif: up.name})
		if up.onLink.Contains(p.remote) || err == nil && len(bound) > 0 && bound[0].LinkIndex == up.index && bound[0].Gw != nil {
			continue // the uplink has a route there, even if another one is preferred
		}
		if got, err := netlink.RouteGetWithOptions(p.remote.AsSlice(), &netlink.RouteGetOptions{SrcAddr: up.ip.AsSlice()}); err == nil && len(got) > 0 && got[0].Type == unix.RTN_UNICAST {
			used[got[0].LinkIndex] = true
		}
	}
	delete(used, up.index)
	for index := range used {
		if l, err := netlink.LinkByIndex(index); err == nil {
			up.routed, up.mtu = true, min(up.mtu, l.Attrs().MTU)
		}
	}
	return up
}

// applyTunnel makes the VXLAN device with a static neighbour and forwarding
// entry for each peer, or removes it when there is none.
func applyTunnel(p plan, port int) error {
	if len(p.tunnel) == 0 {
		return removeLink(tunnelName)
	}
	up, parent := p.underlay, p.underlay.index
	if up.routed {
		parent = 0 // a device without a parent follows the host's routes, so it stays when they change
	}
	l, err := netlink.LinkByName(tunnelName)
	if err != nil && !errors.As(err, &netlink.LinkNotFoundError{}) {
		return fmt.Errorf("look for %s: %w", tunnelName, err)
	}
	if l != nil {
		v, ok := l.(*netlink.Vxlan)
		if !ok || v.VxlanId != tunnelVNI || v.Port != port || v.VtepDevIndex != 0 && v.VtepDevIndex != parent || !v.SrcAddr.Equal(up.ip.AsSlice()) || v.Learning ||
			!bytes.Equal(v.HardwareAddr, tunnelMAC(up.ip)) {
			if err := netlink.LinkDel(l); err != nil {
				return fmt.Errorf("replace %s: %w", tunnelName, err)
			}
			l = nil
		}
	}
	if l == nil {
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.HardwareAddr, attrs.MTU = tunnelName, tunnelMAC(up.ip), p.tunnelMTU
		err := netlink.LinkAdd(&netlink.Vxlan{LinkAttrs: attrs, VxlanId: tunnelVNI, VtepDevIndex: parent, SrcAddr: up.ip.AsSlice(), Port: port, Learning: false})
		if err != nil {
			return fmt.Errorf("make the VXLAN device %s on %s (UDP port %d): %w: if another device has this port, set network.vxlanPort on every node", tunnelName, up.name, port, err)
		}
		if l, err = netlink.LinkByName(tunnelName); err != nil {
			return fmt.Errorf("look for %s: %w", tunnelName, err)
		}
	}
	if l.Attrs().MTU != p.tunnelMTU {
		if err := netlink.LinkSetMTU(l, p.tunnelMTU); err != nil {
			return fmt.Errorf("set MTU %d of %s: %w", p.tunnelMTU, tunnelName, err)
		}
	}
	var addrs []netlink.Addr
	v6 := false
	for _, b := range p.blocks {
		if f := familyOf(b.Addr()); p.tunnelMTU >= minMTU[f] {
			addrs, v6 = append(addrs, address(hostPrefix(tunnelAddress(b)))), v6 || f == ipv6
		}
	}
	if err := setUp(l, v6); err != nil {
		return err
	}
	if err := onlyAddresses(l, addrs); err != nil {
		return err
	}
	return applyNeighbours(l, p.tunnel)
}

func applyNeighbours(l netlink.Link, peers []tunnelPeer) error {
	idx := l.Attrs().Index
	neighs, err := listNeighbours(idx, netlink.FAMILY_ALL)
	if err != nil {
		return err
	}
	fdb, err := listNeighbours(idx, unix.AF_BRIDGE)
	if err != nil {
		return err
	}
	wantNeigh, wantFDB := map[string]netlink.Neigh{}, map[string]netlink.Neigh{}
	for _, p := range peers {
		wantNeigh[p.ip.String()+p.mac.String()] = netlink.Neigh{LinkIndex: idx, State: netlink.NUD_PERMANENT, Type: unix.RTN_UNICAST, IP: p.ip.AsSlice(), HardwareAddr: p.mac}
		wantFDB[p.remote.String()+p.mac.String()] = netlink.Neigh{LinkIndex: idx, Family: unix.AF_BRIDGE, State: netlink.NUD_PERMANENT, Flags: netlink.NTF_SELF, IP: p.remote.AsSlice(), HardwareAddr: p.mac}
	}
	var errs []error
	prune := func(have []netlink.Neigh, want map[string]netlink.Neigh) {
		for _, h := range have {
			k := h.IP.String() + h.HardwareAddr.String()
			if _, ok := want[k]; ok && h.State&netlink.NUD_PERMANENT != 0 {
				delete(want, k)
				continue
			}
			if h.State&(netlink.NUD_NOARP|netlink.NUD_PERMANENT) == netlink.NUD_NOARP || len(h.HardwareAddr) == 0 {
				continue // The kernel manages multicast and unresolved entries.
			}
			if h.Family == unix.AF_BRIDGE {
				h.Flags = netlink.NTF_SELF
			}
			if err := netlink.NeighDel(&h); err != nil && !errors.Is(err, syscall.ENOENT) {
				errs = append(errs, fmt.Errorf("remove neighbour %s of %s: %w", h.IP, tunnelName, err))
			}
		}
	}
	prune(neighs, wantNeigh)
	prune(fdb, wantFDB)
	for _, m := range []map[string]netlink.Neigh{wantNeigh, wantFDB} {
		for _, w := range m {
			if err := netlink.NeighSet(&w); err != nil {
				errs = append(errs, fmt.Errorf("set neighbour %s of %s: %w", w.IP, tunnelName, err))
			}
		}
	}
	return errors.Join(errs...)
}

func listNeighbours(link, family int) ([]netlink.Neigh, error) {
	list, err := rtnetlink.List(func() ([]netlink.Neigh, error) { return netlink.NeighList(link, family) })
	if err != nil {
		return nil, fmt.Errorf("list neighbours of %s: %w", tunnelName, err)
	}
	return list, nil
}
