package nettest

import (
	"encoding/binary"
	"fmt"
	"net"
	"time"
)

// Pings reports whether the host gets a reply when it pings an address.
func (h *Host) Pings(addr string) bool {
	h.t.Helper()
	var answered bool
	h.call("Ping", addr, &answered)
	return answered
}

// Ping sends echo requests until it gets a reply or times out.
func (a *Agent) Ping(addr string, answered *bool) error {
	network, echo, reply := "ip4:icmp", byte(8), byte(0)
	if net.ParseIP(addr).To4() == nil {
		network, echo, reply = "ip6:58", 128, 129 // RFC 4443; the kernel computes the checksum
	}
	c, err := net.ListenPacket(network, "")
	if err != nil {
		return fmt.Errorf("ping %s: %w", addr, err)
	}
	defer c.Close()
	to := &net.IPAddr{IP: net.ParseIP(addr)}
	request := []byte{echo, 0, 0, 0, 't', 'r', 0, 1} // type, code, checksum, identifier, number: RFC 792
	binary.BigEndian.PutUint16(request[2:], ^uint16(8<<8+uint16('t')<<8+'r'+1))
	for end := time.Now().Add(patience); time.Now().Before(end); {
		if _, err := c.WriteTo(request, to); err != nil {
			return fmt.Errorf("ping %s: %w", addr, err)
		}
		if err := c.SetReadDeadline(time.Now().Add(patience / 6)); err != nil {
			return err
		}
		b := make([]byte, 128)
		for {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				break // Send another request.
			}
			if n >= 8 && b[0] == reply && b[4] == 't' && b[5] == 'r' && from.String() == addr {
				*answered = true
				return nil
			}
		}
	}
	return nil
}
