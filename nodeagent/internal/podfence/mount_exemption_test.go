package podfence

import (
	"context"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

// beginDiskMount returns when the pod "db" has asked for its exemption. The channel delivers the permission to mount.
func (f *fixture) beginDiskMount() <-chan error {
	f.t.Helper()
	ctx, end, err := f.m.BeginMount(f.t.Context(), podWithPVC("db"))
	if err != nil {
		f.t.Fatal(err)
	}
	result, m := make(chan error, 1), f.m
	go func() {
		defer end()
		result <- m.ExemptWhileMounting(ctx, podWithPVC("db"))
	}()
	poll.Until(f.t, time.Minute, "the agent is asked for an exemption", func() bool { return f.listed("db").WantsExemption })
	return result
}

func TestExemptWhileMounting_LastsUntilTheStorageIsKnown(t *testing.T) {
	for _, unfilterable := range []bool{false, true} {
		f := newLeasedFixture(t)
		permission := f.beginDiskMount()
		if f.publish(); len(permission) > 0 {
			t.Fatalf("got the result %v before the exemption was recorded, want a wait", <-permission)
		}
		f.setStatus(agentapi.Status{Lease: "first", MayStart: true, Armed: true, Exempt: []string{"daemon", "db"}})
		if err := <-permission; err != nil {
			t.Fatal(err)
		}
		f.restart()
		if f.publish(); !f.listed("db").WantsExemption {
			t.Error("a restart of noded has withdrawn the exemption during the mount")
		}
		f.mount("db", discard.Volume{Unfilterable: unfilterable})
		f.m.Mounted(t.Context(), "db")
		if f.publish(); f.listed("db").WantsExemption != unfilterable {
			t.Errorf("after the mount: got %+v, want an exemption: %t", f.listed("db"), unfilterable)
		}
	}
}

func TestExemptWhileMounting_NodeThatIsCutOffDoesNotMount(t *testing.T) {
	f := newLeasedFixture(t)
	permission := f.beginDiskMount()
	f.loseLease()
	if err := <-permission; err == nil {
		t.Fatal("got the permission to mount without a recorded exemption")
	}
	f.await("FencingCleanupDone")
	if f.publish(); f.listed("db").WantsExemption {
		t.Error("the pod may have been replaced, but still asks for an exemption")
	}
}

func TestExemptWhileMounting_DoesNotSurviveAReboot(t *testing.T) {
	f := newLeasedFixture(t)
	permission := f.beginDiskMount()
	f.setStatus(agentapi.Status{Lease: "first", MayStart: true, Armed: true, Exempt: []string{"daemon", "db"}})
	if err := <-permission; err != nil {
		t.Fatal(err)
	}
	f.reboot()
	f.wantStart("db", false)
}

func TestExemptWhileMounting_ExemptPodNeedsNoControlPlane(t *testing.T) {
	f := newLeasedFixture(t)
	f.reboot()
	if err := f.m.ExemptWhileMounting(t.Context(), podWithPVC("daemon")); err != nil {
		t.Fatal(err)
	}
}

func TestExemptWhileMounting_FencingIsEnabledDuringTheMount(t *testing.T) {
	for _, finished := range []bool{false, true} {
		f := newFixture(t)
		ctx, finish := context.WithCancel(t.Context())
		if err := f.m.ExemptWhileMounting(ctx, podWithPVC("db")); err != nil {
			t.Fatal(err)
		}
		if finished {
			finish()
		}
		f.annotate(fencing.Enabled)
		f.publish()
		finish()
		if got := f.listed("db"); got.WantsExemption == finished {
			t.Errorf("mount finished: %t: got %+v, want an exemption: %t", finished, got, !finished)
		}
	}
}
