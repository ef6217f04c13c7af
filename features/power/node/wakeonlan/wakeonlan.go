package wakeonlan

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"slices"
	"unsafe"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// wakeOnMagicPacket is WAKE_MAGIC of linux/ethtool.h.
const wakeOnMagicPacket = 1 << 5

// wakeSettings is struct ethtool_wolinfo.
type wakeSettings struct {
	command, supported, enabled uint32
	_                           [6]byte
}

// Enable does what `ethtool -s INTERFACE wol g` does, which many drivers need after each boot. It fails
// unless a physical interface will wake the host at that address.
func Enable(mac net.HardwareAddr) error {
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("list the network interfaces: %w", err)
	}
	return enableOnLinks(links, mac, enableOnInterface)
}

// enableOnLinks prefers the interface whose permanent address is mac. Bonds, bridges and VLANs only borrow an address.
func enableOnLinks(links []netlink.Link, mac net.HardwareAddr, enable func(name string) error) error {
	owns := func(link netlink.Link) bool { return bytes.Equal(permanentAddress(link.Attrs()), mac) }
	hasOwner, enabled := slices.ContainsFunc(links, owns), false
	var failures []error
	for _, link := range links {
		attrs := link.Attrs()
		if !owns(link) && (hasOwner || !bytes.Equal(attrs.HardwareAddr, mac)) {
			continue
		}
		if _, inBond := attrs.Slave.(*netlink.BondSlave); inBond && !hasOwner {
			failures = append(failures, fmt.Errorf("%s has that address only in its bond, and its own is %s", attrs.Name, permanentAddress(attrs)))
		} else if err := enable(attrs.Name); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", attrs.Name, err))
		} else {
			enabled = true
		}
	}
	switch {
	case enabled:
		return nil
	case len(failures) == 0:
		return fmt.Errorf("the host has no interface with the MAC address %s: correct the Machine's spec.wakeOnLAN.mac", mac)
	}
	return fmt.Errorf("cannot enable Wake-on-LAN for %s (%w): set the Machine's spec.wakeOnLAN.mac to the permanent address of a NIC that supports it", mac, errors.Join(failures...))
}

// permanentAddress returns nil for a virtual interface. Before Linux 5.6, only the members of a bond report one.
func permanentAddress(attrs *netlink.LinkAttrs) net.HardwareAddr {
	if member, ok := attrs.Slave.(*netlink.BondSlave); ok && len(attrs.PermHWAddr) == 0 {
		return member.PermHardwareAddr
	}
	return attrs.PermHWAddr
}

func enableOnInterface(name string) error {
	settings := &wakeSettings{command: unix.ETHTOOL_GWOL}
	if err := ethtool(name, settings); err != nil || settings.enabled&wakeOnMagicPacket != 0 {
		return err
	}
	if settings.supported&wakeOnMagicPacket == 0 {
		return errors.New("the interface does not support it; enable it in the firmware, or use another interface")
	}
	settings.command, settings.enabled = unix.ETHTOOL_SWOL, settings.enabled|wakeOnMagicPacket
	return ethtool(name, settings)
}

func ethtool(name string, settings *wakeSettings) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	request := struct { // struct ifreq
		name [unix.IFNAMSIZ]byte
		data *wakeSettings
		_    [16]byte
	}{data: settings}
	copy(request.name[:], name)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return errno
	}
	return nil
}
