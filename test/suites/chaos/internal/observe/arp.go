package observe

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// arpReplyWindow is how long replies are collected. The hosts' kernels answer, so load hardly delays them.
const arpReplyWindow = 300 * time.Millisecond

// The start of an ARP packet for IPv4 over Ethernet (RFC 826). The sender's Ethernet and IP address follow, then the target's.
var (
	arpRequestHeader = []byte{0, 1, 8, 0, 6, 4, 0, 1}
	arpReplyHeader   = []byte{0, 1, 8, 0, 6, 4, 0, 2}
)

// sampleARP broadcasts a request for an address on a bridge of the switch, and records who answers.
func (o *Observer) sampleARP(bridge, address string) error {
	began := time.Now()
	var responders []string
	err := o.driver.Inside(o.driver.Switch(), func() (err error) {
		responders, err = findARPResponders(bridge, net.ParseIP(address).To4())
		return err
	})
	if err != nil {
		return fmt.Errorf("ask for %s on %s: %w", address, bridge, err)
	}
	sample := history.ARPSample{Interval: history.Since(began), Responders: responders}
	o.recorder.WithHistory(func(h *history.History) {
		h.ARPSamplesByAddress[address] = append(h.ARPSamplesByAddress[address], sample)
	})
	return nil
}

func findARPResponders(bridge string, target net.IP) (responders []string, err error) {
	link, err := net.InterfaceByName(bridge)
	if err != nil {
		return nil, err
	}
	protocol := binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ARP))
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, int(protocol))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, unix.Close(fd)) }()
	broadcast := &unix.SockaddrLinklayer{Protocol: protocol, Ifindex: link.Index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255}}
	if err := unix.Bind(fd, broadcast); err != nil {
		return nil, err
	}
	source := append(slices.Clone(target[:3]), 1) // The switch has the first address of each segment.
	if err := unix.Sendto(fd, slices.Concat[[]byte](arpRequestHeader, link.HardwareAddr, source, make([]byte, 6), target), 0, broadcast); err != nil {
		return nil, err
	}
	<-time.After(arpReplyWindow)
	packet := make([]byte, 64)
	for {
		n, err := unix.Read(fd, packet)
		if errors.Is(err, unix.EAGAIN) {
			return responders, nil
		}
		if err != nil {
			return nil, err
		}
		if n >= 28 && bytes.HasPrefix(packet, arpReplyHeader) && target.Equal(packet[14:18]) {
			if sender := net.HardwareAddr(packet[8:14]).String(); !slices.Contains(responders, sender) {
				responders = append(responders, sender)
			}
		}
	}
}
