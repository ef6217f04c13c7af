package packetfilter

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestExtension_KernelEndsALongerLease(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	const leaseTime, server = 16 * time.Second, "10.244.2.2:80"
	s := nettest.NewStage(t)
	s.Far.Serve("udp", 80)
	long := Rules{Mode: Leased, FencedPods: addresses(s.A), LeaseTime: leaseTime}
	wantBlocked := func(when string) {
		t.Helper()
		if s.A.Probe("udp", server).Fail == "" {
			t.Errorf("traffic passes %s", when)
		}
	}
	install(t, long)
	_, err := new(Timers).Start(0)
	must(t, err)
	wantBlocked("before a confirmation")

	var timers Timers
	before := time.Now()
	timer, err := timers.Start(0)
	must(t, err)
	must(t, timers.Confirm(timer))
	after := time.Now()
	for timers.Confirm(timer) == nil { // Late confirmations must not move the end of the lease.
		time.Sleep(200 * time.Millisecond)
	}
	for _, shorter := range []time.Duration{fencing.Duration, leaseTime / 2} {
		install(t, Rules{Mode: Leased, FencedPods: long.FencedPods, LeaseTime: shorter})
		wantBlocked("after the lease time was shortened")
	}
	install(t, long)
	asked := time.Since(before)
	if got := s.A.Ask("udp", server); got.Fail != "" && asked < leaseTime-3*time.Second {
		t.Errorf("got %+v after %v, want traffic to pass for the lease time", got, asked)
	}
	time.Sleep(time.Until(after.Add(leaseTime + 100*time.Millisecond)))
	wantBlocked("after the lease time")
}
