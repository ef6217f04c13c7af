package iptables

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	gosync "sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expectIntact(t *testing.T, b *Backend, when string, want bool) {
	t.Helper()
	if got, err := b.Verify(t.Context(), &gosync.Mutex{}); got != want || err != nil {
		t.Errorf("%s: Verify() = %v, %v; want %v, nil", when, got, err, want)
	}
}

// remoteService returns Service number n with ten endpoints on other nodes.
func remoteService(n int) *dataplane.Service {
	s := named(web(), fmt.Sprint("s", n), fmt.Sprintf("10.96.%d.%d", 2+n/256, n%256))
	for i := range 10 {
		s.Endpoints = append(s.Endpoints, endpoints(fmt.Sprintf("10.%d.%d.%d:8080", 200+i, n/256, n%256))...)
	}
	return s
}

func randomService(r *rand.Rand, n int) *dataplane.Service {
	maybe := func() bool { return r.IntN(3) == 0 }
	s := remoteService(n)
	s.InternalLocal, s.ExternalLocal, s.Endpoints = maybe(), maybe(), s.Endpoints[:r.IntN(6)]
	for i := range s.Endpoints {
		s.Endpoints[i].Local, s.Endpoints[i].Ready = maybe(), !maybe()
	}
	if maybe() {
		s.NodePort, s.HealthCheckNodePort = uint16(30000+n), 32000
	}
	if maybe() {
		s.LoadBalancerIPs = []netip.Addr{addr("192.0.2.7")}
		s.Reserved, s.SourceRanges = s.LoadBalancerIPs, rich().SourceRanges
	}
	if maybe() {
		s.AffinityTimeout = time.Hour
	}
	return s
}

func TestUpdate_MatchesFullSyncAndSurvivesRestart(t *testing.T) {
	prerequisite.Root(t) // The transaction may exceed the socket buffer limit of a user namespace.
	r := rand.New(rand.NewPCG(1, 1))
	b, current := open(t), map[dataplane.ID]*dataplane.Service{}
	sync(t, b)
	for range 100 {
		if s := randomService(r, r.IntN(16)); r.IntN(4) == 0 {
			delete(current, s.ID)
			must(t, b.Delete(t.Context(), []dataplane.ID{s.ID}))
		} else {
			current[s.ID] = s
			must(t, b.Update(t.Context(), []*dataplane.Service{s}))
		}
	}
	var many []*dataplane.Service // enough for several transactions in Update and in Sync
	for n := range maxServicesPerTransaction + 1 {
		many = append(many, remoteService(100+n))
	}
	must(t, b.Update(t.Context(), many))
	expectIntact(t, b, "after the updates", true)
	all, got, restarted := slices.AppendSeq(many, maps.Values(current)), saved(t), open(t)
	if sync(t, restarted, all...); restarted.Mended() {
		t.Error("a restart changed the rules, want no writes")
	}
	if b.Rules() != restarted.Rules() {
		t.Errorf("Rules() = %d after the updates, want %d as after a restart", b.Rules(), restarted.Rules())
	}
	must(t, b.Cleanup(t.Context()))
	sync(t, b, all...)
	if want := saved(t); canonical(got) != canonical(want) {
		t.Errorf("the rules differ: got %d bytes after the updates, want the %d of a full sync", len(got), len(want))
	}
}

func TestLayoutChange_DropsNoConnection(t *testing.T) {
	prerequisite.Root(t) // The transaction may exceed the socket buffer limit of a user namespace.
	stage := nettest.NewStage(t)
	stage.Far.Serve("tcp", 8080)
	var all []*dataplane.Service // enough for several transactions
	for n := range 200 {
		s := remoteService(n)
		if n%20 == 0 {
			s.Endpoints = []dataplane.Endpoint{{Addr: addrPort(stage.Far.IP + ":8080"), Ready: true}}
		}
		all = append(all, s)
	}
	var chained []*dataplane.Service // the same Services, with a chain for each endpoint
	for _, s := range all {
		c := *s
		c.Endpoints = slices.Clone(s.Endpoints)
		for i := range c.Endpoints {
			c.Endpoints[i].Unplaced = true
		}
		chained = append(chained, &c)
	}
	sync(t, open(t), chained...)
	established := stage.A.Open("tcp", all[0].VirtualAddrs()[0].String())
	defer established.Close()
	for _, services := range [][]*dataplane.Service{all, chained} {
		b, done := open(t), make(chan error, 1)
		go func() { done <- b.Sync(t.Context(), services) }()
		for last := false; !last; {
			last = len(done) > 0
			for n := 0; n < len(all); n += 20 {
				for _, a := range []nettest.Answer{established.Say(), stage.A.Ask("tcp", all[n].VirtualAddrs()[0].String())} {
					if a.Who != stage.Far.Name || a.Saw.Addr().String() != stage.A.IP {
						t.Errorf("Service %d: got %+v, want an answer from %s to %s", n, a, stage.Far.Name, stage.A.IP)
					}
				}
			}
		}
		must(t, <-done)
	}
}
