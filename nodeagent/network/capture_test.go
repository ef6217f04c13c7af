package network

import (
	"bytes"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// packetSocket sends and captures the frames of one interface.
type packetSocket struct {
	t    *testing.T
	file *os.File
	mac  net.HardwareAddr
}

func (s *netNS) openPacketSocket(name string) *packetSocket {
	s.t.Helper()
	prerequisite.Root(s.t) // for SO_RCVBUFFORCE
	p := &packetSocket{t: s.t}
	s.mustRunInside(func() error {
		link, err := net.InterfaceByName(name)
		if err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		p.file, p.mac = os.NewFile(uintptr(fd), name), link.HardwareAddr
		s.t.Cleanup(func() { p.file.Close() })
		return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 16<<20),
			unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: link.Index, Protocol: binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})}))
	})
	return p
}

// send sends frames from one CPU, because the kernel keeps their order only per CPU.
func (p *packetSocket) send(from *netNS, frames ...[]byte) {
	p.t.Helper()
	from.mustRunInside(func() error {
		err := pinThread()
		for _, frame := range frames {
			_, writeErr := p.file.Write(frame)
			err = errors.Join(err, writeErr)
		}
		return err
	})
}

func pinThread() error {
	var allowed, first unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return err
	}
	for cpu := 0; first.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			first.Set(cpu)
		}
	}
	return unix.SchedSetaffinity(0, &first)
}

// endMarker is the payload of a packet that is known to arrive. A packet sent before it that is still missing was dropped.
const endMarker = "end of the test packets"

// readUntilMarker returns the concatenation of the packets that arrive before endMarker.
func readUntilMarker(t *testing.T, socket interface {
	Read([]byte) (int, error)
	SetReadDeadline(time.Time) error
}) (packets []byte) {
	t.Helper()
	if err := socket.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	for b := make([]byte, 1<<16); ; {
		n, err := socket.Read(b)
		if err != nil {
			t.Fatalf("got %v, want the packet that is allowed", err)
		}
		if bytes.Contains(b[:n], []byte(endMarker)) {
			return packets
		}
		packets = append(packets, b[:n]...)
	}
}

// sendUDP sends a datagram and waits until the kernel has forwarded it, so that a later datagram on a shorter path cannot
// overtake it. A local rule that drops it is not an error.
func (s *netNS) sendUDP(ip string, port int, payload []byte) {
	s.t.Helper()
	s.mustRunInside(func() error {
		if err := pinThread(); err != nil {
			return err
		}
		c, err := net.Dial("udp", joinHostPort(ip, port))
		if err != nil {
			return err
		}
		defer c.Close()
		if _, err := c.Write(payload); err != nil && !errors.Is(err, unix.EPERM) {
			return err
		}
		return waitForForwarding()
	})
}

// waitForForwarding waits until the packets that the calling thread has sent have crossed every virtual link on their
// paths. The thread must be pinned. A packet joins the CPU's receive queue again at each link, and a busy kernel
// processes that queue after the system call has returned. A loopback datagram uses the same queue, so its arrival
// proves that every earlier packet has crossed one more link.
func waitForForwarding() error {
	const maxLinks = 8
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		return err
	}
	b := make([]byte, 1)
	for range maxLinks {
		if _, err := c.WriteTo(b, c.LocalAddr()); err != nil {
			return err
		}
		if _, err := c.Read(b); err != nil {
			return err
		}
	}
	return nil
}

// programServices writes the rules of a proxy mode on the host, and returns a function that removes them.
func (h *host) programServices(mode string, services ...*dataplane.Service) (remove func()) {
	h.t.Helper()
	var backend dataplane.Backend
	h.mustRunInside(func() (err error) {
		if backend, err = modes.Open(modes.Options{Mode: mode, ClusterCIDRs: h.net.cfg.ClusterCIDRs, Logger: h.net.log}); err != nil {
			return err
		}
		return backend.Sync(h.t.Context(), services)
	})
	return func() {
		h.mustRunInside(func() error { return errors.Join(backend.Cleanup(h.t.Context()), backend.Close()) })
	}
}

// proxyModes returns the modes that this kernel supports. The guest kernel must support all of them.
func proxyModes(t *testing.T) (usable []string) {
	for _, mode := range modes.All {
		if err := modes.Usable(mode); err == nil || os.Getenv("TRIPOD_GUEST") != "" {
			usable = append(usable, mode)
		} else {
			t.Logf("only `make suite NAME=guest` tests mode %s: %v", mode, err)
		}
	}
	return usable
}
