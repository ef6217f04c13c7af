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

// node is a network namespace in which one socket is all pods. Only the goroutine that made it is inside.
type node struct {
	t    *testing.T
	pods int
}

func newNode(t *testing.T) *node {
	runtime.LockOSThread() // for good: the thread ends with the test, and the namespace with it
	must(t, unix.Unshare(unix.CLONE_NEWNET))
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader("link set lo up\naddress add " + nodeIP + " dev lo\naddress add " + clientIP + " dev lo\n" +
		"route add local " + podCIDR + " dev lo\nroute add " + serviceCIDR + " dev lo src " + clientIP + "\n")
	if out, err := ip.CombinedOutput(); err != nil {
		t.Fatalf("ip: %v: %s", err, out)
	}
	n := &node{t: t}
	n.pods = n.socket()
	t.Cleanup(func() { unix.Close(n.pods) })
	must(t, unix.Bind(n.pods, &unix.SockaddrInet4{Port: endpointPort}))
	must(t, unix.Listen(n.pods, 128))
	return n
}

func (n *node) socket() int {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	must(n.t, err)
	must(n.t, unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})) // leaves nothing in TIME_WAIT
	return fd
}

// connect tells at which pod a connection to a service arrives, if at any. On the loopback the handshake is over when the
// call returns.
func (n *node) connect(service int) (pod netip.Addr, took time.Duration) {
	fd, to := n.socket(), &unix.SockaddrInet4{Addr: nth(serviceCIDR, service).As4(), Port: 80}
	defer unix.Close(fd)
	start := time.Now()
	_ = unix.Connect(fd, to)
	took = time.Since(start)
	for {
		c, _, err := unix.Accept4(n.pods, unix.SOCK_CLOEXEC)
		if err != nil {
			return pod, took
		}
		at, err := unix.Getsockname(c)
		unix.Close(c)
		must(n.t, err)
		pod = netip.AddrFrom4(at.(*unix.SockaddrInet4).Addr)
	}
}

// reaches tells whether one of some connections to a service arrives at this pod.
func (n *node) reaches(service int, pod netip.Addr, tries int) bool {
	for range tries {
		if at, _ := n.connect(service); at == pod || !at.IsValid() {
			return at == pod
		}
	}
	return false
}
