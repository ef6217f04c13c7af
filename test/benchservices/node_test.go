package benchservices

import (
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
	ip.Stdin = strings.NewReader("link set lo up\naddress add " + nodeIP + " dev lo\naddress add " + clientIP + " dev lo\n" +
		"route add local " + podCIDR + " dev lo\nroute add " + serviceCIDR + " dev lo src " + clientIP + "\n")
	if out, err := ip.CombinedOutput(); err != nil {
		t.Fatalf("ip: %v: %s", err, out)
	}
	n := &node{t: t}
	n.podListenerFD = n.newTCPSocket()
	t.Cleanup(func() { unix.Close(n.podListenerFD) })
	must(t, unix.Bind(n.podListenerFD, &unix.SockaddrInet4{Port: endpointPort}))
	must(t, unix.Listen(n.podListenerFD, 128))
	return n
}

func (n *node) newTCPSocket() int {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	must(n.t, err)
	must(n.t, unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})) // leaves nothing in TIME_WAIT
	return fd
}

// connect connects to a Service and returns the pod IP that it reached, if any. On loopback the handshake completes
// before connect(2) returns.
func (n *node) connect(service int) (pod netip.Addr, took time.Duration) {
	fd, to := n.newTCPSocket(), &unix.SockaddrInet4{Addr: nthAddress(serviceCIDR, service).As4(), Port: 80}
	defer unix.Close(fd)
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
		pod = netip.AddrFrom4(at.(*unix.SockaddrInet4).Addr)
	}
}

// serviceReachesPod reports whether any of tries connections to a Service reaches the pod.
func (n *node) serviceReachesPod(service int, pod netip.Addr, tries int) bool {
	for range tries {
		if at, _ := n.connect(service); at == pod || !at.IsValid() {
			return at == pod
		}
	}
	return false
}
