// Package wireguard configures the kernel's WireGuard devices over generic netlink, in the network namespace of the
// calling thread. The message format is defined in linux/wireguard.h.
package wireguard

import (
	"crypto/ecdh"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// keepaliveSeconds is set on every peer. It makes the kernel start a handshake as soon as a peer is added, which
// shortens the interruption of a key rotation, and keeps LastHandshake recent for a reachable peer without traffic.
const keepaliveSeconds = 25

// Peer is the remote end of a tunnel.
type Peer struct {
	Key        PublicKey
	Endpoint   netip.AddrPort // if it is not set, the kernel learns it from the peer's handshake
	AllowedIPs []netip.Prefix
	// LastHandshake is set by Read. It is the Unix epoch if there has been no handshake.
	LastHandshake time.Time
}

// Device is the state of a WireGuard device at the time of Read.
type Device struct {
	Key   PublicKey
	Port  uint16
	Peers map[PublicKey]Peer

	name     string
	familyID uint16
}

// Read returns the state of an existing device.
func Read(name string) (*Device, error) {
	family, err := netlink.GenlFamilyGet(unix.WG_GENL_NAME)
	if err != nil {
		return nil, fmt.Errorf("look up WireGuard's netlink family: %w", err)
	}
	d := &Device{name: name, familyID: family.ID, Peers: map[PublicKey]Peer{}}
	messages, err := d.request(unix.WG_CMD_GET_DEVICE, unix.NLM_F_DUMP).Execute(unix.NETLINK_GENERIC, 0)
	if err != nil {
		return nil, fmt.Errorf("read the WireGuard device %s: %w", name, err)
	}
	for _, message := range messages {
		for typ, value := range attributes(message[nl.SizeofGenlmsg:]) {
			switch typ {
			case unix.WGDEVICE_A_PUBLIC_KEY:
				copy(d.Key[:], value)
			case unix.WGDEVICE_A_LISTEN_PORT:
				d.Port = binary.NativeEndian.Uint16(value)
			case unix.WGDEVICE_A_PEERS:
				for _, peer := range attributes(value) {
					d.decodePeer(peer)
				}
			}
		}
	}
	return d, nil
}

// SetPort sets the UDP port on which the device listens.
func (d *Device) SetPort(port uint16) error {
	return d.set(fmt.Sprintf("set UDP port %d", port), nl.NewRtAttr(unix.WGDEVICE_A_LISTEN_PORT, nl.Uint16Attr(port)))
}

// SetPrivateKey replaces the device's key, which ends its sessions.
func (d *Device) SetPrivateKey(key *ecdh.PrivateKey) error {
	return d.set("set the private key", nl.NewRtAttr(unix.WGDEVICE_A_PRIVATE_KEY, key.Bytes()))
}

// SetPeers gives the device exactly these peers. Peers that remain keep their sessions.
func (d *Device) SetPeers(peers []Peer) error {
	var errs []error
	wanted := map[PublicKey]bool{}
	for _, p := range peers {
		wanted[p.Key] = true
		have, exists := d.Peers[p.Key]
		missing := func(prefix netip.Prefix) bool { return !slices.Contains(have.AllowedIPs, prefix) }
		if !exists || p.Endpoint.IsValid() && have.Endpoint != p.Endpoint || len(have.AllowedIPs) != len(p.AllowedIPs) || slices.ContainsFunc(p.AllowedIPs, missing) {
			errs = append(errs, d.set("set the peer "+p.Endpoint.String(), encodePeer(p, unix.WGPEER_F_REPLACE_ALLOWEDIPS)))
		}
	}
	for key, p := range d.Peers {
		if !wanted[key] {
			errs = append(errs, d.set("remove the peer "+p.Endpoint.String(), encodePeer(Peer{Key: key}, unix.WGPEER_F_REMOVE_ME)))
		}
	}
	return errors.Join(errs...)
}

func (d *Device) request(command uint8, flags int) *nl.NetlinkRequest {
	req := nl.NewNetlinkRequest(int(d.familyID), flags)
	req.AddRawData([]byte{command, unix.WG_GENL_VERSION, 0, 0}) // struct genlmsghdr
	req.AddRawData(nl.NewRtAttr(unix.WGDEVICE_A_IFNAME, nl.ZeroTerminated(d.name)).Serialize())
	return req
}

func (d *Device) set(action string, attr *nl.RtAttr) error {
	req := d.request(unix.WG_CMD_SET_DEVICE, unix.NLM_F_ACK)
	req.AddRawData(attr.Serialize())
	if _, err := req.Execute(unix.NETLINK_GENERIC, 0); err != nil {
		return fmt.Errorf("%s of %s: %w", action, d.name, err)
	}
	return nil
}

func encodePeer(p Peer, flags uint32) *nl.RtAttr {
	list := nl.NewRtAttr(unix.WGDEVICE_A_PEERS|unix.NLA_F_NESTED, nil)
	peer := list.AddRtAttr(unix.NLA_F_NESTED, nil)
	peer.AddRtAttr(unix.WGPEER_A_PUBLIC_KEY, p.Key[:])
	peer.AddRtAttr(unix.WGPEER_A_FLAGS, nl.Uint32Attr(flags))
	if flags&unix.WGPEER_F_REMOVE_ME != 0 {
		return list
	}
	if p.Endpoint.IsValid() {
		peer.AddRtAttr(unix.WGPEER_A_ENDPOINT, encodeSockaddr(p.Endpoint))
	}
	peer.AddRtAttr(unix.WGPEER_A_PERSISTENT_KEEPALIVE_INTERVAL, nl.Uint16Attr(keepaliveSeconds))
	allowed := peer.AddRtAttr(unix.WGPEER_A_ALLOWEDIPS|unix.NLA_F_NESTED, nil)
	for _, prefix := range p.AllowedIPs {
		entry := allowed.AddRtAttr(unix.NLA_F_NESTED, nil)
		entry.AddRtAttr(unix.WGALLOWEDIP_A_FAMILY, encodeFamily(prefix.Addr()))
		entry.AddRtAttr(unix.WGALLOWEDIP_A_IPADDR, prefix.Addr().AsSlice())
		entry.AddRtAttr(unix.WGALLOWEDIP_A_CIDR_MASK, []byte{byte(prefix.Bits())})
	}
	return list
}

// decodePeer adds a peer to d.Peers. The kernel may continue a peer's allowed IPs in the next message.
func (d *Device) decodePeer(b []byte) {
	var p Peer
	for typ, value := range attributes(b) {
		switch typ {
		case unix.WGPEER_A_PUBLIC_KEY:
			copy(p.Key[:], value)
		case unix.WGPEER_A_ENDPOINT:
			p.Endpoint = decodeSockaddr(value)
		case unix.WGPEER_A_LAST_HANDSHAKE_TIME:
			p.LastHandshake = time.Unix(int64(binary.NativeEndian.Uint64(value)), 0)
		case unix.WGPEER_A_ALLOWEDIPS:
			for _, entry := range attributes(value) {
				p.AllowedIPs = append(p.AllowedIPs, decodePrefix(entry))
			}
		}
	}
	if first, ok := d.Peers[p.Key]; ok {
		first.AllowedIPs = append(first.AllowedIPs, p.AllowedIPs...)
		p = first
	}
	d.Peers[p.Key] = p
}

func decodePrefix(b []byte) netip.Prefix {
	var addr netip.Addr
	var bits int
	for typ, value := range attributes(b) {
		switch typ {
		case unix.WGALLOWEDIP_A_IPADDR:
			addr, _ = netip.AddrFromSlice(value)
		case unix.WGALLOWEDIP_A_CIDR_MASK:
			bits = int(value[0])
		}
	}
	return netip.PrefixFrom(addr, bits)
}

func encodeFamily(a netip.Addr) []byte {
	if a.Is4() {
		return nl.Uint16Attr(unix.AF_INET)
	}
	return nl.Uint16Attr(unix.AF_INET6)
}

// encodeSockaddr returns a struct sockaddr_in or sockaddr_in6.
func encodeSockaddr(a netip.AddrPort) []byte {
	head := binary.BigEndian.AppendUint16(encodeFamily(a.Addr()), a.Port())
	if a.Addr().Is4() {
		return slices.Concat(head, a.Addr().AsSlice(), make([]byte, 8))
	}
	return slices.Concat(head, make([]byte, 4), a.Addr().AsSlice(), make([]byte, 4))
}

func decodeSockaddr(b []byte) netip.AddrPort {
	addr := netip.AddrFrom4([4]byte(b[4:]))
	if len(b) == unix.SizeofSockaddrInet6 {
		addr = netip.AddrFrom16([16]byte(b[8:]))
	}
	return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(b[2:]))
}

// attributes iterates over the types and values of the netlink attributes in a message from the kernel.
func attributes(b []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		list, _ := nl.ParseRouteAttr(b) // The kernel's attributes are well-formed.
		for _, a := range list {
			if !yield(a.Attr.Type&^unix.NLA_F_NESTED, a.Value) {
				return
			}
		}
	}
}
