package ipvs

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/moby/ipvs"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const deviceName = "kube-ipvs0"

// device is the link that holds service addresses.
type device struct {
	h       *netlink.Handle
	link    netlink.Link
	refs    map[netip.Addr]int
	sock    *socket
	written writeLog[netip.Addr]
}

// ensure makes the device if it is missing. It stays down: its addresses are local all the same, and it sends and
// receives nothing.
func (d *device) ensure() error {
	l, err := d.h.LinkByName(deviceName)
	if err == nil {
		d.link = l
		return nil
	}
	var missing netlink.LinkNotFoundError
	if !errors.As(err, &missing) {
		return fmt.Errorf("look up device %s: %w", deviceName, err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = deviceName
	err = d.h.LinkAdd(&netlink.Dummy{LinkAttrs: attrs})
	if errors.Is(err, syscall.EOPNOTSUPP) { // no dummy devices in this kernel
		err = d.h.LinkAdd(&netlink.Bridge{LinkAttrs: attrs})
	}
	if err != nil && !errors.Is(err, syscall.EEXIST) {
		return fmt.Errorf("create device %s for service addresses: %w", deviceName, err)
	}
	if d.link, err = d.h.LinkByName(deviceName); err != nil {
		return fmt.Errorf("look up device %s: %w", deviceName, err)
	}
	return nil
}

// encodeAddr appends a struct ifaddrmsg and the attributes for an address of the device.
func (d *device) encodeAddr(m *message, a netip.Addr) {
	var flags byte
	if a.Is6() {
		flags = unix.IFA_F_NODAD
	}
	m.b = append(m.b, nlFamily(dataplane.FamilyOf(a)), byte(a.BitLen()), flags, unix.RT_SCOPE_UNIVERSE)
	m.b = native.AppendUint32(m.b, uint32(d.link.Attrs().Index))
	m.attr(unix.IFA_LOCAL, a.AsSlice()...)
	m.attr(unix.IFA_ADDRESS, a.AsSlice()...)
}

func (d *device) put(addrs ...netip.Addr) error {
	d.written.add(addrs)
	return sendAll(d.sock, unix.RTM_NEWADDR, unix.NLM_F_CREATE|unix.NLM_F_EXCL, addrs, d.encodeAddr, func(a netip.Addr, err error) error {
		if errors.Is(err, syscall.EEXIST) {
			return nil
		}
		return fmt.Errorf("add address %s to %s: %w", a, deviceName, err)
	})
}

func (d *device) take(addrs ...netip.Addr) error {
	d.written.add(addrs)
	return sendAll(d.sock, unix.RTM_DELADDR, 0, addrs, d.encodeAddr, func(a netip.Addr, err error) error {
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			return nil
		}
		return fmt.Errorf("remove address %s from %s: %w", a, deviceName, err)
	})
}

func (d *device) hold(addrs []netip.Addr) error {
	for _, a := range addrs {
		if d.refs[a] == 0 {
			if err := d.put(a); err != nil {
				return err
			}
		}
		d.refs[a]++
	}
	return nil
}

func (d *device) drop(addrs []netip.Addr) error {
	for _, a := range addrs {
		if d.refs[a]--; d.refs[a] <= 0 {
			delete(d.refs, a)
			if err := d.take(a); err != nil {
				return err
			}
		}
	}
	return nil
}

// addrs reads the addresses of one family on the device.
func (d *device) addrs(f dataplane.Family) (map[netip.Addr]bool, error) {
	return deviceAddrs(d.sock, d.link.Attrs().Index, f)
}

func deviceAddrs(s *socket, index int, f dataplane.Family) (map[netip.Addr]bool, error) {
	addrs, err := listAddrs(s, nlFamily(f), func(link int, _ byte) bool { return link == index })
	if err != nil {
		return nil, fmt.Errorf("list addresses of %s: %w", deviceName, err)
	}
	return addrs, nil
}

// listAddrs returns the addresses whose interface index and scope match, except link-local ones.
func listAddrs(s *socket, family byte, match func(link int, scope byte) bool) (map[netip.Addr]bool, error) {
	request := [unix.SizeofIfAddrmsg]byte{family}
	return rtnetlink.List(func() (map[netip.Addr]bool, error) {
		out := map[netip.Addr]bool{}
		return out, s.query(unix.RTM_GETADDR, unix.NLM_F_DUMP, func(m *message) { m.b = append(m.b, request[:]...) }, func(body []byte) {
			if !match(int(native.Uint32(body[4:])), body[3]) {
				return
			}
			value := attribute(body[unix.SizeofIfAddrmsg:], unix.IFA_LOCAL)
			if value == nil { // An IPv6 address has IFA_LOCAL only if it has a peer.
				value = attribute(body[unix.SizeofIfAddrmsg:], unix.IFA_ADDRESS)
			}
			if a, ok := netip.AddrFromSlice(value); ok && !a.IsLinkLocalUnicast() {
				out[a.Unmap()] = true
			}
		})
	})
}

func (d *device) remove() error {
	d.refs = map[netip.Addr]int{}
	l, err := d.h.LinkByName(deviceName)
	var missing netlink.LinkNotFoundError
	if errors.As(err, &missing) {
		return nil
	}
	if err == nil {
		err = d.h.LinkDel(l)
	}
	if err != nil {
		return fmt.Errorf("remove device %s: %w", deviceName, err)
	}
	return nil
}

func nlFamily(f dataplane.Family) byte {
	if f == dataplane.IPv6 {
		return netlink.FAMILY_V6
	}
	return netlink.FAMILY_V4
}

// ownAddrs reads the node's addresses; limit, if any, says on which of them node ports are.
func (d *device) ownAddrs(limit []netip.Prefix) (nodeAddrs, error) {
	node := nodeAddrs{all: map[netip.Addr]bool{}}
	dev := 0
	if l, err := d.h.LinkByName(deviceName); err == nil {
		dev = l.Attrs().Index
	}
	// Other hosts cannot use an address with host scope, such as the one at which noded serves cluster DNS.
	list, err := listAddrs(d.sock, unix.AF_UNSPEC, func(link int, scope byte) bool { return link != dev && scope != unix.RT_SCOPE_HOST })
	if err != nil {
		return node, fmt.Errorf("list the node's addresses: %w", err)
	}
	for ip := range list {
		if ip.IsLoopback() {
			continue
		}
		node.all[ip] = true
		if len(limit) == 0 || slices.ContainsFunc(limit, func(p netip.Prefix) bool { return p.Contains(ip) }) {
			node.nodePort = append(node.nodePort, ip)
		}
	}
	slices.SortFunc(node.nodePort, netip.Addr.Compare)
	return node, nil
}

// settings are the kernel settings that IPVS in this shape needs. A read-only /proc/sys (a container) is the operator's
// choice.
var settings = []sysctl.Setting{
	{Name: "net.ipv4.vs.conntrack", Value: "1", Optional: true},                 // masquerading of balanced connections needs tracking
	{Name: "net.ipv4.vs.expire_nodest_conn", Value: "1", Optional: true},        // a connection to a destination that is gone ends at once
	{Name: "net.ipv4.vs.expire_quiescent_template", Value: "1", Optional: true}, // affinity does not lead to a draining destination
	{Name: "net.ipv4.vs.conn_reuse_mode", Value: "1", Optional: true},           // a reused client port is a new connection
	{Name: "net.ipv4.conf.all.arp_ignore", Value: "1", Optional: true},          // service addresses are on every node: do not answer ARP for them
	{Name: "net.ipv4.conf.all.arp_announce", Value: "2", Optional: true},
	{Name: "net.bridge.bridge-nf-call-iptables", Value: "1", Optional: true}, // replies between pods of one bridge are translated back
}

func (b *Backend) keepSettings() {
	want := settings
	if b.families[1].active {
		want = append(slices.Clip(want), sysctl.Setting{Name: "net.bridge.bridge-nf-call-ip6tables", Value: "1", Optional: true})
	}
	if _, err := b.kernel.Enforce(want...); err != nil {
		b.log.Warn("cannot set a sysctl that IPVS needs", "err", err)
	}
}

// IPVS forgets an idle TCP connection after kernelIdleTimeout, whatever connection tracking remembers. idleTimeout is that
// of connection tracking, and so of the other modes.
const kernelIdleTimeout, idleTimeout = 900 * time.Second, 24 * time.Hour

// keepIdleTimeout raises the timeout, unless the operator has set another than the kernel's.
func (b *Backend) keepIdleTimeout() {
	have, err := b.vs.GetConfig()
	if err == nil && have.TimeoutTCP == kernelIdleTimeout {
		err = b.vs.SetConfig(&ipvs.Config{TimeoutTCP: idleTimeout}) // the timeouts that are 0 stay
	}
	if err != nil {
		b.log.Warn("cannot set the IPVS timeout; idle TCP connections to Services may end after 15 minutes", "err", err)
	}
}
