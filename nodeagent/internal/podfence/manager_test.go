package podfence

import (
	"errors"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

var (
	errRefused = errors.New("refused")
	// remoteVolume matches no real mount.
	remoteVolume = discard.Volume{Device: "0:0", Type: "fuse.test", Servers: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:22")}}
)

func TestManager_OffDoesNothing(t *testing.T) {
	f := newFixture(t)
	f.annotate("")
	f.wantStart("db", true)
	f.stop()
	files, _ := os.ReadDir(f.cfg.StateDir)
	if len(files)+len(f.history())+len(f.workloads.Pods)+len(f.m.Problems()) > 0 {
		t.Errorf("got files %v, calls %v, workloads %v and problems %v, want none", files, f.history(), f.workloads, f.m.Problems())
	}
}

func TestManager_AgentThatNeverStartsCausesNoOutage(t *testing.T) {
	f := newFixture(t)
	f.with(func() { f.agentErr = agentapi.ErrNotRunning })
	f.annotate("")
	f.annotate(fencing.Enabled)
	f.await("start agent")
	f.wantStart("db", true)
	if _, _, err := f.m.publish(t.Context()); err == nil || f.m.Ready() != nil || len(f.m.Problems()) != 1 {
		t.Errorf("got %v, readiness %v and problems %q, want a ready node with one problem", err, f.m.Ready(), f.m.Problems())
	}
	if f.stop(); !f.workloads.Incomplete {
		t.Error("the agent could arm the lease, although pods do not wait for it")
	}
}

func TestManager_DisablingWaitsForAFreshRead(t *testing.T) {
	f := newLeasedFixture(t)
	f.with(func() { f.assignedErr = errRefused })
	f.annotate("")
	f.setStatus(agentapi.Status{Disabled: true})
	f.wantStart("db", false)
	f.with(func() { f.assignedErr = nil })
	f.wantStart("db", true)
	f.wantStart("daemon", true)
	poll.Until(t, time.Minute, "fencing is off", func() bool { return !f.m.Active() })
	if f.reboot(); f.m.Active() {
		t.Error("fencing is on again after a reboot")
	}
}

func TestBarrier_FilterCoversAMountBeforeItBegins(t *testing.T) {
	f := newLeasedFixture(t)
	_, end, err := f.m.BeginMount(t.Context(), podWithPVC("db"))
	if end(); err != nil || !f.listed("db").UnknownStorage {
		t.Fatalf("got %+v, %v, want unknown storage", f.listed("db"), err)
	}
	f.mount("db", remoteVolume)
	f.m.Mounted(t.Context(), "db")
	f.wantStart("db", true)
	if got := f.listed("db"); got.UnknownStorage || !slices.Equal(got.Storage, remoteVolume.Servers) {
		t.Errorf("got %+v, want only the volume's server", got)
	}
}

func TestBarrier_UnfilterableStorageWaitsForItsExemption(t *testing.T) {
	f := newLeasedFixture(t)
	f.mount("db", discard.Volume{Unfilterable: true})
	f.publish()
	f.wantStart("db", false)
	f.setStatus(agentapi.Status{Lease: "first", MayStart: true, Exempt: []string{"db"}})
	f.wantStart("db", true)
}

func TestBarrier_WithoutControlPlane(t *testing.T) {
	f := newLeasedFixture(t)
	f.with(func() { f.assignedErr = errRefused })
	f.restart()
	f.wantStart("db", true) // The lease is still the same.
	f.reboot()
	f.wantStart("db", false)
	f.wantStart("daemon", true)
	if f.publish(); !f.listed("daemon").Static || f.m.Ready() == nil {
		t.Errorf("got %+v and readiness %v, want an exempt pod on a node that is not ready", f.listed("daemon"), f.m.Ready())
	}
	f.setStatus(agentapi.Status{Lease: "second", MayStart: true})
	f.wantStart("db", false)
	f.with(func() { f.assignedErr = nil })
	f.wantStart("db", true)
}

func TestBarrier_WithdrawnExemptionDoesNotSurviveAReboot(t *testing.T) {
	f := newLeasedFixture(t)
	f.with(func() { f.pods["daemon"] = Pod{Class: &podclass.Class{}} })
	f.publish()
	f.stop()
	f.with(func() { f.pods["daemon"] = Pod{Class: &podclass.Class{Reason: podclass.OptedOut}} }) // an outdated checkpoint
	f.reboot()
	f.wantStart("daemon", false)
}

func TestBarrier_ReinstalledHostWaitsForALease(t *testing.T) {
	f := newFixture(t)
	f.annotate(fencing.Enabled)
	f.wantStart("db", false)
	f.setStatus(leased)
	f.wantStart("db", true)
}

func TestWorkloads_UnreadableVolumesAffectOnlyTheirPod(t *testing.T) {
	f := newLeasedFixture(t)
	f.with(func() { f.pods["damaged"] = Pod{UnknownVolumes: true} })
	if f.wantStart("db", true); !f.listed("damaged").UnknownStorage {
		t.Errorf("got %+v, want unknown storage", f.listed("damaged"))
	}
	f.loseLease()
	f.await("release")
	f.await("open filter")
}

func TestBarrier_DamagedStateFile(t *testing.T) {
	f := newLeasedFixture(t)
	f.stop()
	if err := os.WriteFile(f.m.statePath(), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.reboot()
	f.wantStart("daemon", false)
}

func TestExpiry_SuspendsOnlyFencedPods(t *testing.T) {
	f, before := newLeasedFixture(t), time.Now()
	f.setStatus(agentapi.Status{Lease: "first", Armed: true, Blocked: true, Exempt: leased.Exempt})
	if !f.m.Suspended("db") || !f.m.Interrupted("db", time.Now()) || f.m.Suspended("daemon") || f.m.Interrupted("daemon", before) {
		t.Error("want only db suspended and not probed")
	}
	f.setStatus(leased)
	if f.m.Suspended("db") || f.m.Interrupted("db", time.Now()) || !f.m.Interrupted("db", before) || len(f.history()) > 0 {
		t.Errorf("want db resumed, a probe across the expiry ignored, and no calls; got the calls %q", f.history())
	}
}

func TestWorkloads_VolumeOutlivesItsPod(t *testing.T) {
	f := newLeasedFixture(t)
	f.mount("db", remoteVolume)
	f.publish()
	f.with(func() { delete(f.pods, "db"); f.lingers = true })
	f.restart()
	if f.publish(); len(f.listed("db").Storage) != 1 {
		t.Errorf("got %+v, want the server of the unfinished unmount", f.listed("db"))
	}
	f.with(func() { f.lingers = false })
	if f.publish(); f.listed("db").UID != "" {
		t.Errorf("got %+v, want the pod gone", f.listed("db"))
	}
}

func TestCleanup_Order(t *testing.T) {
	f := newLeasedFixture(t)
	f.mount("db", remoteVolume)
	f.loseLease()
	f.await("FencingCleanupDone")
	want := []string{"kill db", "thaw", "kill db", "stop db", "release", "open filter", "FencingCleanupDone"}
	if got := f.history(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	poll.Until(t, time.Minute, "the pod's worker may continue", func() bool { return !f.m.Suspended("db") })
	f.wantStart("db", false)
}

func TestCleanup_RestartsExemptPodThatSharesAVolume(t *testing.T) {
	f := newLeasedFixture(t)
	f.mount("db", remoteVolume)
	f.mount("daemon", remoteVolume)
	f.loseLease()
	f.await("stop daemon")
	poll.Until(t, time.Minute, "the pod's worker may continue", func() bool { return !f.m.Suspended("daemon") })
	f.wantStart("daemon", true)
}

func TestCleanup_WaitsForAMountInProgress(t *testing.T) {
	f := newLeasedFixture(t)
	ctx, end, err := f.m.BeginMount(t.Context(), podWithPVC("db"))
	if err != nil {
		t.Fatal(err)
	}
	f.loseLease()
	<-ctx.Done()
	poll.Until(t, time.Minute, "the cleanup has tried twice", func() bool { return len(f.history()) >= 4 })
	if slices.Contains(f.history(), "stop db") || !errors.Is(f.m.Ready(), node.ErrFenced) {
		t.Errorf("got the calls %q and readiness %v, want a fenced node that waits", f.history(), f.m.Ready())
	}
	end()
	f.await("release")
	f.await("open filter")
}

func TestCleanup_ContinuesAfterACrash(t *testing.T) {
	f := newLeasedFixture(t)
	f.mount("db", remoteVolume)
	f.with(func() { f.releaseErr = errRefused })
	f.loseLease()
	f.await("release")
	f.stop()
	f.with(func() { delete(f.pods, "db"); f.releaseErr, f.calls = nil, nil })
	f.restart()
	f.await("release")
	f.await("open filter")
}

func TestCleanup_RebootsWithoutProof(t *testing.T) {
	f := newLeasedFixture(t)
	f.cfg.CleanupTimeout = 50 * time.Millisecond
	f.restart()
	f.mount("db", remoteVolume)
	f.with(func() { f.releaseErr = errRefused })
	f.loseLease()
	f.await("problem")
	if got := f.history(); !slices.Contains(got, "reboot") || slices.Contains(got, "open filter") {
		t.Errorf("got %q, want a reboot and a filter that stays closed", got)
	}
}

func TestBarrier_MovedPodIsNotAnAuthorizationFault(t *testing.T) {
	f := newLeasedFixture(t)
	for cause, want := range map[string]string{"node: no relationship found": "replaced on another node", "denied by a webhook": "forbidden"} {
		f.with(func() { f.assignedErr = apierrors.NewForbidden(v1.Resource("pods"), "moved", errors.New(cause)) })
		if err := f.m.Check(t.Context(), podWithPVC("moved")); !errors.Is(err, errUnconfirmed) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an unconfirmed pod and %q", err, want)
		}
	}
}
