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

type writes struct{ elements, others int }

// written counts what the kernel says was added and removed during f.
func written(t *testing.T, f func()) (w writes) {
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

// web has an endpoint at each of these ports of the stage's pod b.
func web(first, last uint16) *dataplane.Service {
	s := &dataplane.Service{ID: dataplane.ID{Namespace: "shop", Name: "web", Protocol: dataplane.TCP, Family: dataplane.IPv4},
		ClusterIP: netip.MustParseAddr("10.96.0.7"), ServicePort: 80}
	for port := first; port <= last; port++ {
		s.Endpoints = append(s.Endpoints, dataplane.Endpoint{Addr: netip.AddrPortFrom(netip.MustParseAddr("10.244.1.3"), port), Ready: true})
	}
	return s
}

func TestAnEndpointCostsAFewElements(t *testing.T) {
	for _, n := range []uint16{10, 5000} {
		b := start(t, web(2, n))
		for _, c := range []struct {
			what     string
			s        *dataplane.Service
			elements int
		}{{"comes", web(1, n), 1}, {"is replaced", web(2, n+1), 2}, {"goes", web(3, n+1), 3}} {
			if w := written(t, func() { must(t, b.Update(t.Context(), []*dataplane.Service{c.s})) }); w != (writes{elements: c.elements}) {
				t.Errorf("one of %d %s: wrote %+v, want %d elements", n, c.what, w, c.elements)
			}
		}
	}
}

func TestDrawsAreFairForAnyNumberOfEndpoints(t *testing.T) {
	for n := uint32(1); n < 5000; n++ {
		draws := narrowDraws
		if n > narrow {
			draws = wideDraws(1 << bits.Len32(n-1))
		}
		left, last := 1.0, 0.0 // the probabilities of no hit so far, and of the last slot
		for _, slots := range draws {
			if slots >= n {
				last += left / float64(slots)
			}
			left *= 1 - float64(min(n, slots))/float64(slots)
		}
		if left != 0 || math.Abs(last*float64(n)-1) > 0.002 {
			t.Fatalf("of %d endpoints the last gets %f of its share, and %f get none", n, last*float64(n), left)
		}
	}
}

// servers makes pod b answer on ports 1 to n, each by a name of its own, and gives who answers pod a at an address.
func servers(t *testing.T, n int) (ask func(to string, times int) map[string]bool) {
	stage := nettest.NewStage(t)
	for port := 1; port <= n; port++ {
		stage.B.Name = fmt.Sprint(port)
		stage.B.Serve("tcp", port)
	}
	return func(to string, times int) map[string]bool {
		who := map[string]bool{}
		for _, a := range stage.A.AskTimes("tcp", to, times) {
			if who[a.Who] = true; a.Fail != "" {
				t.Fatalf("asking %s: %s", to, a.Fail)
			}
		}
		return who
	}
}

func TestEveryEndpointGetsConnections(t *testing.T) {
	ask, b := servers(t, 33), start(t)
	for _, n := range []int{16, 17, 33, 5} {
		must(t, b.Update(t.Context(), []*dataplane.Service{web(1, uint16(n))}))
		if who := ask("10.96.0.7:80", 25*n); len(who) != n { // by chance once in 10⁹ runs
			t.Errorf("of %d endpoints answered %v", n, who)
		}
	}
}

func TestAffinityHoldsAtAllFrontsAndOverARestartAndEnds(t *testing.T) {
	ask, s := servers(t, 30), web(1, 30)
	s.NodePort, s.AffinityTimeout = 30080, time.Hour
	start(t, s)
	before := ask("10.96.0.7:80", 5)
	start(t, s)
	if after := ask(nettest.NodeIP+":30080", 5); len(before) != 1 || fmt.Sprint(before) != fmt.Sprint(after) {
		t.Errorf("the client was with %v and is with %v", before, after)
	}
	if out := nft(t, "list ruleset"); !strings.Contains(out, "10.244.1.2 . ") {
		t.Errorf("nft does not show the client:\n%s", out)
	}
	short := *s
	short.AffinityTimeout = 10 * time.Millisecond
	start(t, &short)
	for end := time.Now().Add(time.Minute); fmt.Sprint(ask("10.96.0.7:80", 1)) == fmt.Sprint(before); <-time.After(3 * short.AffinityTimeout) {
		if time.Now().After(end) {
			t.Fatal("the affinity does not end")
		}
	}
}

func TestAnExternalAddressTakesNobodysClusterAddress(t *testing.T) {
	ask, s, other := servers(t, 2), web(1, 1), web(2, 2)
	other.Name, other.ClusterIP, other.ExternalIPs = "another", s.ClusterIP.Next(), []netip.Addr{s.ClusterIP}
	b := start(t, s, other)
	if who := ask("10.96.0.7:80", 5); who["2"] {
		t.Error("the other service answers")
	}
	must(t, b.Delete(t.Context(), []dataplane.ID{s.ID}))
	if who := ask("10.96.0.7:80", 5); who["1"] {
		t.Error("the service that is gone answers")
	}
}

func TestOthersHostPortsAreNotAtAReservedAddress(t *testing.T) {
	stage, s := nettest.NewStage(t), web(1, 1)
	stage.B.Serve("tcp", 1)
	nft(t, "table ip theirs { chain c { type nat hook prerouting priority dstnat; tcp dport 81 dnat to 10.244.1.3:1; }; }")
	defer nft(t, "delete table ip theirs")
	s.LoadBalancerIPs = []netip.Addr{netip.MustParseAddr(nettest.NodeIP)}
	for _, want := range []string{"", "refused"} {
		start(t, s)
		if a := stage.Client.Ask("tcp", nettest.NodeIP+":81"); a.Fail != want {
			t.Errorf("with %v reserved: got %+v, want failure %q", s.Reserved, a, want)
		}
		s.Reserved = s.LoadBalancerIPs
	}
}
