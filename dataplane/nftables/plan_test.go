package nftables

import (
	"fmt"
	"math"
	"math/bits"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

type kernelWriteCounts struct{ elements, others int }

// countWrites counts the additions and deletions that the kernel reports while f runs.
func countWrites(t *testing.T, f func()) (w kernelWriteCounts) {
	t.Helper()
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	must(t, err)
	defer unix.Close(fd)
	must(t, unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1 << (unix.NFNLGRP_NFTABLES - 1)}))
	f()
	for b := make([]byte, 1<<16); ; {
		n, err := unix.Read(fd, b)
		if err == unix.EAGAIN {
			return w
		}
		must(t, err)
		messages, err := syscall.ParseNetlinkMessage(b[:n])
		must(t, err)
		for _, m := range messages {
			switch m.Header.Type & 0xff {
			case unix.NFT_MSG_NEWGEN:
			case unix.NFT_MSG_NEWSETELEM, unix.NFT_MSG_DELSETELEM:
				w.elements++
			default:
				w.others++
			}
		}
	}
}

// webService returns a Service with one endpoint for each port of pod B from first to last.
func webService(first, last uint16) *dataplane.Service {
	s := &dataplane.Service{ID: dataplane.ID{Namespace: "shop", Name: "web", Protocol: dataplane.TCP, Family: dataplane.IPv4},
		ClusterIP: netip.MustParseAddr("10.96.0.7"), ServicePort: 80}
	for port := first; port <= last; port++ {
		s.Endpoints = append(s.Endpoints, dataplane.Endpoint{Addr: netip.AddrPortFrom(netip.MustParseAddr("10.244.1.3"), port), Ready: true})
	}
	return s
}

func TestUpdate_EndpointChangeWritesFewElements(t *testing.T) {
	for _, n := range []uint16{10, 5000} {
		b := startBackend(t, webService(2, n))
		for _, c := range []struct {
			what     string
			s        *dataplane.Service
			elements int
		}{{"is added", webService(1, n), 1}, {"is replaced", webService(2, n+1), 2}, {"is removed", webService(3, n+1), 3}} {
			if w := countWrites(t, func() { must(t, b.Update(t.Context(), []*dataplane.Service{c.s})) }); w != (kernelWriteCounts{elements: c.elements}) {
				t.Errorf("one of %d endpoints %s: got writes %+v, want %d elements", n, c.what, w, c.elements)
			}
		}
	}
}

func TestSelection_UniformForAnyEndpointCount(t *testing.T) {
	for n := uint32(1); n < 5000; n++ {
		moduli := defaultSelectionModuli
		if n > defaultEndpointSlots {
			moduli = selectionModuliForSlots(1 << bits.Len32(n-1))
		}
		left, last := 1.0, 0.0 // the probabilities of no hit so far, and of the last slot
		for _, slots := range moduli {
			if slots >= n {
				last += left / float64(slots)
			}
			left *= 1 - float64(min(n, slots))/float64(slots)
		}
		if left != 0 || math.Abs(last*float64(n)-1) > 0.002 {
			t.Fatalf("%d endpoints: the last got %f of its share and %f of connections got no endpoint, want 1 and 0", n, last*float64(n), left)
		}
	}
}

// startServers runs servers on ports 1 to n of pod B, each named after its port. The returned function connects from
// pod A and returns the names of the servers that replied.
func startServers(t *testing.T, n int) (ask func(to string, times int) map[string]bool) {
	stage := nettest.NewStage(t)
	for port := 1; port <= n; port++ {
		stage.B.Name = fmt.Sprint(port)
		stage.B.Serve("tcp", port)
	}
	return func(to string, times int) map[string]bool {
		responders := map[string]bool{}
		for _, a := range stage.A.AskTimes("tcp", to, times) {
			if responders[a.Who] = true; a.Fail != "" {
				t.Fatalf("connect to %s: %s", to, a.Fail)
			}
		}
		return responders
	}
}

func TestSelection_ReachesEveryEndpoint(t *testing.T) {
	ask, b := startServers(t, 33), startBackend(t)
	for _, n := range []int{16, 17, 33, 5} {
		must(t, b.Update(t.Context(), []*dataplane.Service{webService(1, uint16(n))}))
		if responders := ask("10.96.0.7:80", 25*n); len(responders) != n { // fails by chance once in 10⁹ runs
			t.Errorf("want replies from all %d endpoints, got %v", n, responders)
		}
	}
}

func TestAffinity_SpansFrontendsAndRestartThenExpires(t *testing.T) {
	ask, s := startServers(t, 30), webService(1, 30)
	s.NodePort, s.AffinityTimeout = 30080, time.Hour
	startBackend(t, s)
	before := ask("10.96.0.7:80", 5)
	startBackend(t, s)
	if after := ask(nettest.NodeIP+":30080", 5); len(before) != 1 || fmt.Sprint(before) != fmt.Sprint(after) {
		t.Errorf("got endpoints %v before the restart and %v after it, want the same single endpoint", before, after)
	}
	if out := nft(t, "list ruleset"); !strings.Contains(out, "10.244.1.2 . ") {
		t.Errorf("nft does not show the client:\n%s", out)
	}
	short := *s
	short.AffinityTimeout = 10 * time.Millisecond
	startBackend(t, &short)
	for end := time.Now().Add(time.Minute); fmt.Sprint(ask("10.96.0.7:80", 1)) == fmt.Sprint(before); <-time.After(3 * short.AffinityTimeout) {
		if time.Now().After(end) {
			t.Fatal("the session affinity did not expire")
		}
	}
}

func TestFrontend_ClusterIPWinsOverExternalIP(t *testing.T) {
	ask, s, other := startServers(t, 2), webService(1, 1), webService(2, 2)
	other.Name, other.ClusterIP, other.ExternalIPs = "another", s.ClusterIP.Next(), []netip.Addr{s.ClusterIP}
	b := startBackend(t, s, other)
	if responders := ask("10.96.0.7:80", 5); responders["2"] {
		t.Error("got a reply from the Service with the external IP, want only the ClusterIP's owner")
	}
	must(t, b.Delete(t.Context(), []dataplane.ID{s.ID}))
	if responders := ask("10.96.0.7:80", 5); responders["1"] {
		t.Error("got a reply from the deleted Service, want none")
	}
}

func TestReservedIP_BlocksHostPorts(t *testing.T) {
	stage, s := nettest.NewStage(t), webService(1, 1)
	stage.B.Serve("tcp", 1)
	nft(t, "table ip theirs { chain c { type nat hook prerouting priority dstnat; tcp dport 81 dnat to 10.244.1.3:1; }; }")
	defer nft(t, "delete table ip theirs")
	s.LoadBalancerIPs = []netip.Addr{netip.MustParseAddr(nettest.NodeIP)}
	for _, want := range []string{"", "refused"} {
		startBackend(t, s)
		if a := stage.Client.Ask("tcp", nettest.NodeIP+":81"); a.Fail != want {
			t.Errorf("with %v reserved: got %+v, want failure %q", s.Reserved, a, want)
		}
		s.Reserved = s.LoadBalancerIPs
	}
}
