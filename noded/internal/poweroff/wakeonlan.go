package poweroff

import (
	"bytes"
	"errors"
	"fmt"
	"net"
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

// EnableWakeOnLAN does what `ethtool -s INTERFACE wol g` does, which many drivers need after each boot. It covers all
// interfaces with the address, because bonds, bridges and VLANs share that of a physical one.
func EnableWakeOnLAN(mac net.HardwareAddr) error {
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("list the network interfaces: %w", err)
	}
	var found, enabled bool
	var failures []error
	for _, link := range links {
		attrs := link.Attrs()
		if !bytes.Equal(attrs.HardwareAddr, mac) && !bytes.Equal(attrs.PermHWAddr, mac) {
			continue
		}
		found = true
		switch err := enableOnInterface(attrs.Name); {
		case err == nil:
			enabled = true
		case !errors.Is(err, unix.EOPNOTSUPP): // A virtual interface has no such setting.
			failures = append(failures, fmt.Errorf("enable Wake-on-LAN on %s: %w", attrs.Name, err))
		}
	}
	if !found {
		return fmt.Errorf("the host has no interface with the MAC address %s: correct the Machine's spec.wakeOnLAN.mac", mac)
	}
	if enabled {
		return nil
	}
	return errors.Join(failures...)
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
