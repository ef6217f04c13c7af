package csi

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Pods on a node share one staged volume, which is unstaged after the last pod.
func TestMount_PodsShareStagedVolume(t *testing.T) {
	r := newFixture(t)
	a, b := r.newPodVolume("a", "v"), r.newPodVolume("b", "v")
	r.writeTestData(r.mustMountVolume(a).Path + "/file")
	if got, err := os.ReadFile(r.mustMountVolume(b).Path + "/file"); err != nil || string(got) != "precious" {
		t.Errorf("second pod: got %q, %v, want the first pod's data", got, err)
	}
	r.mustMountVolume(a) // a container restart
	if s, p := r.callCount("NodeStageVolume", "v"), r.callCount("NodePublishVolume", "v"); s != 1 || p != 2 {
		t.Errorf("got %d stage and %d publish calls, want 1 and 2", s, p)
	}
	r.mustReleasePodVolumes("a")
	if r.callCount("NodeUnstageVolume", "v") != 0 {
		t.Error("the volume was unstaged while another pod used it")
	}
	r.mustReleasePodVolumes("b")
	r.expectCleanedUp()
	r.expectDataIntact("v")
}

func TestPrepare_NoDriverCallWithoutWritePermission(t *testing.T) {
	r := newFixture(t)
	m, pod := r.newManagerAndPod(r.Volumes, r.newPodVolume("a", "v"))
	refusal := errors.New("the exemption is not recorded")
	m.BeforeWrite = func(context.Context, *kind.Volume) error { return refusal }
	if err := m.Prepare(t.Context(), pod); !errors.Is(err, refusal) || r.callCount("NodeStageVolume", "v") != 0 {
		t.Fatalf("got %v and %d stage calls, want the refusal and no call", err, r.callCount("NodeStageVolume", "v"))
	}
	m.BeforeWrite = func(context.Context, *kind.Volume) error { return nil }
	r.requireNoError(m.Prepare(t.Context(), pod))
	// A published volume needs no permission, so that noded can adopt its pod without a control plane.
	m.BeforeWrite = func(context.Context, *kind.Volume) error { return refusal }
	r.requireNoError(m.Prepare(t.Context(), pod))
	r.requireNoError(m.Release(t.Context(), pod.UID))
}

// Staging is an optional driver capability.
func TestMount_DriverWithoutStaging(t *testing.T) {
	r := newFixture(t, withoutCapability(spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME))
	v := r.newPodVolume("a", "v")
	r.writeTestData(r.mustMountVolume(v).Path + "/file")
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
	r.expectDataIntact("v")
	if r.callCount("NodeStageVolume", "v")+r.callCount("NodeUnstageVolume", "v") > 0 {
		t.Error("got stage or unstage calls, want none")
	}
}

// Volumes stay mounted while noded and the driver restart, and a container restart does not need the driver.
func TestMount_SurvivesRestarts(t *testing.T) {
	r := newFixture(t)
	v := r.newPodVolume("a", "v")
	at := r.mustMountVolume(v).Path
	r.writeTestData(at + "/file")
	r.restartNoded()
	r.killDriver()
	if place, err := r.Mount(t.Context(), v); err != nil || place.Path != at {
		t.Fatalf("got %+v, %v, want the existing mount", place, err)
	}
	r.startDriver()
	if n := r.callCount("NodePublishVolume", "v"); n != 1 {
		t.Errorf("got %d publish calls, want 1", n)
	}
	r.restartNoded()
	if len(r.unstageUnused(t.Context())) > 0 || r.callCount("NodeUnstageVolume", "v") > 0 {
		t.Error("a volume in use was unstaged after a restart")
	}
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
	r.expectDataIntact("v")
}

// If the driver or noded fails during any call, no volume may be mounted twice, leaked or removed from a running pod,
// and no data may be lost.
func TestLifecycle_RecoversFromFailedCalls(t *testing.T) {
	faults := []string{"die-first", "die-after", "Internal", "+Internal", "DeadlineExceeded", "+DeadlineExceeded", "Unavailable", "+Aborted", "late"}
	for _, method := range []string{"NodeStageVolume", "NodePublishVolume", "NodeUnpublishVolume", "NodeUnstageVolume"} {
		for _, fault := range faults {
			for _, restart := range []bool{false, true} {
				name := method + "/" + fault
				if restart {
					name += "/noded restarts"
				}
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					testCallFailure(t, method, fault, restart)
				})
			}
		}
	}
}

func testCallFailure(t *testing.T, method, fault string, restart bool) {
	var options []fixtureOption
	if fault == "late" {
		options = append(options, withCallTimeout(time.Second))
	}
	r := newFixture(t, options...)
	v, other := r.newPodVolume("a", "v"), r.newPodVolume("b", "v")
	if err := r.driver.Fail(method, csidriverFault(fault)); err != nil {
		t.Fatal(err)
	}
	recoverFrom := func(err error) {
		t.Helper()
		if err == nil && method != "NodeUnstageVolume" {
			t.Error("got no error, want the injected failure")
		}
		if strings.HasPrefix(fault, "die") {
			r.startDriver()
		}
		if restart {
			r.restartNoded()
		}
	}
	if strings.HasSuffix(method, "StageVolume") || method == "NodePublishVolume" {
		_, err := r.Mount(t.Context(), v)
		recoverFrom(err)
	}
	r.writeTestData(r.mustMountVolume(v).Path + "/file")
	r.mustMountVolume(other)
	for _, p := range []string{r.publishTargetPath(newVolume(v)), r.publishTargetPath(newVolume(other)), r.stagingTarget(newVolume(v))} {
		if at, err := mounts.Below(p); err != nil || len(at) != 1 {
			t.Errorf("got %d mounts at %s, %v, want 1", len(at), p, err)
		}
	}
	if method == "NodeUnpublishVolume" {
		recoverFrom(r.Release(t.Context(), "a"))
	}
	r.mustReleasePodVolumes("a")
	if at, err := mounts.Is(r.publishTargetPath(newVolume(other))); err != nil || !at {
		t.Error("the other pod lost its volume")
	}
	if method == "NodeUnstageVolume" {
		recoverFrom(r.Release(t.Context(), "b"))
	}
	r.mustReleasePodVolumes("b")
	r.expectCleanedUp()
	r.expectDataIntact("v")
}

// A pod whose volume could not be staged leaves nothing behind. NodeUnstageVolume is called only if staging had an
// effect.
func TestRelease_AfterFailedStage(t *testing.T) {
	for _, fault := range []string{"InvalidArgument", "+DeadlineExceeded", "+Internal"} {
		t.Run(fault, func(t *testing.T) {
			r := newFixture(t)
			v := r.newPodVolume("a", "v")
			if err := r.driver.Fail("NodeStageVolume", csidriverFault(fault)); err != nil {
				t.Fatal(err)
			}
			if _, err := r.Mount(t.Context(), v); err == nil || !strings.Contains(err.Error(), driver) {
				t.Fatalf("got %v, want an error that names the driver", err)
			}
			r.mustReleasePodVolumes("a")
			r.expectCleanedUp()
			if n := r.callCount("NodeUnstageVolume", "v"); n > 0 != strings.HasPrefix(fault, "+") {
				t.Errorf("got %d unstage calls, want some only if staging had an effect", n)
			}
		})
	}
}

// The error for an unregistered driver names the driver and says what to check.
func TestMount_DriverNotRegistered(t *testing.T) {
	r := newFixture(t)
	v := r.newPodVolume("a", "v", func(pv *v1.PersistentVolume) { pv.Spec.CSI.Driver = "other.example.com" })
	_, err := r.Mount(t.Context(), v)
	if err == nil || !strings.Contains(err.Error(), "driver name other.example.com not found in the list of registered CSI drivers: check") {
		t.Error(err)
	}
	r.mustReleasePodVolumes("a")
	r.expectCleanedUp()
}

// A failed unstage may have been partly done, so the volume is staged again for the next pod.
func TestMount_RestagesAfterFailedUnstage(t *testing.T) {
	for _, fault := range []string{"DeadlineExceeded", "InvalidArgument", "+DeadlineExceeded"} {
		t.Run(fault, func(t *testing.T) {
			r := newFixture(t)
			r.writeTestData(r.mustMountVolume(r.newPodVolume("a", "v")).Path + "/file")
			if err := r.driver.Fail("NodeUnstageVolume", csidriverFault(fault)); err != nil {
				t.Fatal(err)
			}
			r.mustReleasePodVolumes("a")
			r.mustMountVolume(r.newPodVolume("b", "v"))
			if unstages, stages := r.callCount("NodeUnstageVolume", "v"), r.callCount("NodeStageVolume", "v"); unstages != 1 || stages != 2 {
				t.Errorf("got %d unstage and %d stage calls, want 1 and 2", unstages, stages)
			}
			r.mustReleasePodVolumes("b")
			r.expectCleanedUp()
			r.expectDataIntact("v")
		})
	}
}

// A full disk must not prevent unstaging.
func TestRelease_DiskFull(t *testing.T) {
	r := newFixture(t)
	dir := filepath.Join(r.root, "plugins/kubernetes.io/csi")
	if err := os.MkdirAll(dir, 0o750); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Fatal(err)
	}
	r.writeTestData(r.mustMountVolume(r.newPodVolume("a", "v")).Path + "/file")
	if err := os.WriteFile(dir+"/full", make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the disk: got %v, want ENOSPC", err)
	}
	r.mustReleasePodVolumes("a")
	if unstages := r.callCount("NodeUnstageVolume", "v"); unstages != 1 {
		t.Errorf("got %d unstage calls, want 1", unstages)
	}
	if err := errors.Join(os.Remove(dir+"/full"), unix.Unmount(dir, 0)); err != nil {
		t.Fatal(err) // the volume is still mounted below dir
	}
	r.expectCleanedUp()
	r.expectDataIntact("v")
}
