package podfence

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/fencing/agentapi"
	"github.com/tripod-cluster/tripod/internal/fencing/discard"
	"github.com/tripod-cluster/tripod/internal/fencing/podclass"
	"github.com/tripod-cluster/tripod/internal/poll"
)

func TestWorkloads_StorageThatIsNotKnownToBeCutOffExempts(t *testing.T) {
	for _, pod := range []Pod{{UnknownVolumes: true}, {SharedHostPath: true}} {
		f := newLeasedFixture(t)
		pod.Class, pod.Desired = &podclass.Class{}, true
		f.with(func() { f.pods["db"] = pod })
		f.publish()
		f.publish()
		if got := f.history(); !f.listed("db").WantsExemption || len(got) != 1 || got[0] != "FencingExemptStorage" {
			t.Errorf("%+v: got %+v and the calls %q, want an exemption and one event", pod, f.listed("db"), got)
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
