//go:build system

package services

import (
	"fmt"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node is a network namespace in which one listening socket stands in for all pods. Only the goroutine that created it
// runs in the namespace.
type node struct {
	t             *testing.T
	podListenerFD int
}

func newNode(t *testing.T) *node {
	runtime.LockOSThread() // never unlocked, so the thread and its namespace end with the test
	must(t, unix.Unshare(unix.CLONE_NEWNET))
	ip := exec.Command("ip", "-batch", "-")
	// IPv6 rejects packets that are routed to lo, so its Service range needs another interface.
	script := "link set lo up\nlink add services up arp off type veth peer name unused\nlink set unused up\n" +
		fmt.Sprintf("route add %s dev lo\nroute add %s dev services\n", ipv4.serviceCIDR, ipv6.serviceCIDR)
	for _, f := range []*ipFamily{ipv4, ipv6} {
		script += fmt.Sprintf("address add %s dev lo\naddress add %s dev lo\nroute add local %s dev lo\n", f.nodeIP, f.clientIP, f.podCIDR)
	}
	ip.Stdin = strings.NewReader(script)
	if out, err := ip.CombinedOutput(); err != nil {
		t.Fatalf("ip: %v: %s", err, out)
	}
	n := &node{t: t}
	n.podListenerFD = n.newTCPSocket()
	t.Cleanup(func() { unix.Close(n.podListenerFD) })
	must(t, unix.Bind(n.podListenerFD, &unix.SockaddrInet6{Port: endpointPort}))
	must(t, unix.Listen(n.podListenerFD, 128))
	return n
}

// newTCPSocket returns a socket for both IP families.
func (n *node) newTCPSocket() int {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	must(n.t, err)
	must(n.t, unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})) // leaves nothing in TIME_WAIT
	return fd
}

// connect connects to a Service and returns the pod IP that it reached, if any. On loopback the handshake completes
// before connect(2) returns.
func (n *node) connect(service serviceID) (pod netip.Addr, took time.Duration) {
	fd, to := n.newTCPSocket(), &unix.SockaddrInet6{Addr: service.clusterIP().As16(), Port: 80}
	defer unix.Close(fd)
	must(n.t, unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1))
	must(n.t, unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_FREEBIND, 1)) // A new IPv6 address is tentative for a moment.
	must(n.t, unix.Bind(fd, &unix.SockaddrInet6{Addr: service.family.clientIP.As16()}))
	start := time.Now()
	_ = unix.Connect(fd, to)
	took = time.Since(start)
	for {
		c, _, err := unix.Accept4(n.podListenerFD, unix.SOCK_CLOEXEC)
		if err != nil {
			return pod, took
		}
		at, err := unix.Getsockname(c)
		unix.Close(c)
		must(n.t, err)
		pod = netip.AddrFrom16(at.(*unix.SockaddrInet6).Addr).Unmap()
	}
}

// serviceReachesPod reports whether any of tries connections to a Service reaches the pod.
func (n *node) serviceReachesPod(service serviceID, pod netip.Addr, tries int) bool {
	for range tries {
		if at, _ := n.connect(service); at == pod || !at.IsValid() {
			return at == pod
		}
	}
	return false
}
