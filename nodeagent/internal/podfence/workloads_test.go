package podfence

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

func TestWorkloads_StorageThatIsNotKnownToBeCutOffExempts(t *testing.T) {
	for _, pod := range []Pod{{UnknownVolumes: true}, {SharedHostPath: true}} {
		f := newLeasedFixture(t)
		pod.Class, pod.Desired = &podclass.Class{}, true
		_, end, err := f.m.BeginMount(t.Context(), podWithPVC("db"))
		if end(); err != nil {
			t.Fatal(err)
		}
		f.with(func() { f.pods["db"] = pod })
		f.m.Mounted(t.Context(), "db")
		f.publish()
		f.publish()
		if got := f.history(); !f.listed("db").WantsExemption || len(got) != 1 || got[0] != "FencingExemptStorage" {
			t.Errorf("%+v: got %+v and the calls %q, want an exemption and one event", pod, f.listed("db"), got)
		}
	}
}

func TestWorkloads_DiskFailureDoesNotChangeAnExemption(t *testing.T) {
	servers := []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:4420")}
	for name, pod := range map[string]Pod{
		"system disk":     {UnknownVolumes: true},
		"storage network": {Volumes: []discard.Volume{{Device: "259:1", Type: "ext4", Unfilterable: true}}},
	} {
		for _, want := range []bool{false, true} {
			f := newLeasedFixture(t)
			f.mount("db", discard.Volume{Device: "259:1", Type: "ext4", Disks: []string{"nvme1n1"}, Servers: servers, Unfilterable: want})
			f.publish()
			pod.Class, pod.Desired = &podclass.Class{}, true
			f.with(func() { f.pods["db"] = pod })
			f.publish()
			f.publish()
			if got := f.listed("db"); got.WantsExemption != want || !slices.Equal(got.Storage, servers) {
				t.Errorf("after a failure of the %s: got %+v, want the same servers and an exemption: %t", name, got, want)
			}
		}
	}
}

func TestWorkloads_LateExemptionDoesNotStartAReplacedPod(t *testing.T) {
	f := newLeasedFixture(t)
	f.mount("db", discard.Volume{Unfilterable: true})
	f.with(func() { f.assignedErr = errRefused })
	f.loseLease()
	f.await("FencingCleanupDone")
	poll.Until(t, time.Minute, "the pod's worker may continue", func() bool { return !f.m.Suspended("db") })
	f.setStatus(agentapi.Status{Lease: "second", MayStart: true, Exempt: []string{"db"}})
	f.wantStart("db", false)
	f.with(func() { f.assignedErr = nil })
	f.wantStart("db", true)
}
