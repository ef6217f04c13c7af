package network

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) { nettest.Main(m) }

// netNS is an anonymous network namespace.
type netNS struct {
	t  *testing.T
	fd int
}

func newNetNS(t *testing.T) *netNS {
	t.Helper()
	prerequisite.File(t, "/proc/sys/net/ipv6")
	prerequisite.File(t, "/proc/sys/net/bridge") // the module br_netfilter
	prerequisite.Programs(t, "ip", "nft")
	s := &netNS{t: t, fd: -1}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with its namespace
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			s.fd, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unix.Close(s.fd) })
	s.mustRunInside(func() error {
		lo, err := netlink.LinkByName("lo")
		if err != nil {
			return err
		}
		return netlink.LinkSetUp(lo)
	})
	return s
}

// runInside runs f in the namespace.
func (s *netNS) runInside(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if err := unix.Setns(s.fd, unix.CLONE_NEWNET); err != nil {
			done <- err
			return
		}
		done <- f()
	}()
	return <-done
}

func (s *netNS) mustRunInside(f func() error) {
	s.t.Helper()
	if err := s.runInside(f); err != nil {
		s.t.Fatal(err)
	}
}

func bringLinkUp(name, addr string) error {
	l, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	if addr != "" {
		a, err := netlink.ParseAddr(addr)
		if err != nil {
			return err
		}
		if err := netlink.AddrAdd(l, a); err != nil {
			return err
		}
	}
	return netlink.LinkSetUp(l)
}

func routeVia(dst, gw string) error {
	d, err := netlink.ParseIPNet(dst)
	if err != nil {
		return err
	}
	return netlink.RouteAdd(&netlink.Route{Dst: d, Gw: net.ParseIP(gw)})
}

// serveSourceAddress answers every connection with the address it came from.
func (s *netNS) serveSourceAddress(addr string) {
	s.t.Helper()
	s.mustRunInside(func() error {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return err
		}
		s.t.Cleanup(func() { l.Close() })
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				fmt.Fprintln(c, c.RemoteAddr().(*net.TCPAddr).IP)
				c.Close()
			}
		}()
		return nil
	})
}

// observedSource connects to addr and returns the source address that the server saw.
func (s *netNS) observedSource(addr string) (src string, err error) {
	err = s.runInside(func() error {
		// Dialing an IP literal stays on this thread, and so in this namespace.
		d := net.Dialer{Timeout: 30 * time.Second, FallbackDelay: -1}
		c, err := d.Dial("tcp", addr)
		if err != nil {
			return err
		}
		defer c.Close()
		line, err := bufio.NewReader(c).ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		src = strings.TrimSpace(line)
		return nil
	})
	return src, err
}

func (s *netNS) expectSourceAddress(addr, src string) {
	s.t.Helper()
	got, err := s.observedSource(addr)
	if err != nil || got != src {
		s.t.Errorf("connection to %s: got source %q, %v; want %q", addr, got, err, src)
	}
}

// runCommand runs a program in the namespace, and returns what it printed.
func (s *netNS) runCommand(args ...string) (out string) {
	s.t.Helper()
	prerequisite.Programs(s.t, args[0])
	s.mustRunInside(func() error {
		b, err := exec.Command(args[0], args[1:]...).CombinedOutput()
		if out = string(b); err != nil {
			return fmt.Errorf("%q: %w: %s", args, err, b)
		}
		return nil
	})
	return out
}

// sh runs a shell command line in the namespace.
func (s *netNS) sh(format string, a ...any) string {
	s.t.Helper()
	return s.runCommand("sh", "-ec", fmt.Sprintf(format, a...))
}

func (s *netNS) iptables(args ...string) {
	s.t.Helper()
	s.runCommand(append([]string{"iptables", "-w"}, args...)...)
}

// path returns the path by which other processes can enter the namespace.
func (s *netNS) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.fd) }
