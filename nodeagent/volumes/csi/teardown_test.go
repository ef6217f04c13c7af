package csi

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
	"github.com/tripod-cluster/tripod/test/tools/csidriver"
)

func (r *fixture) requireNoError(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// putVolumeOnExt4 puts a volume of the test driver on a file system of its own, and returns the image file. Nothing is written
// back to the image during a test unless someone flushes the file system.
func (r *fixture) putVolumeOnExt4(name string) (image string) {
	r.t.Helper()
	prerequisite.LoopDevices(r.t)
	prerequisite.Programs(r.t, "mkfs.ext4", "debugfs", "mount")
	image = filepath.Join(r.t.TempDir(), "image")
	r.requireNoError(errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 8<<20)))
	dir := filepath.Join(r.disk, "volumes", name, "data")
	for _, args := range [][]string{{"mkfs.ext4", "-q", "-O", "^has_journal", image}, {"mount", "-o", "loop", image, dir}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			r.t.Fatalf("%s: %v: %s", args[0], err, out)
		}
	}
	return image
}

// newManagerAndPod returns a volume manager with k as its CSI kind, and a pod that mounts v with a subPath.
func (r *fixture) newManagerAndPod(k kind.Kind, v *kind.Volume) (*volumes.Manager, *v1.Pod) {
	r.t.Helper()
	v.PV.Spec.ClaimRef = &v1.ObjectReference{UID: "claim"}
	r.requireNoError(r.client.Tracker().Add(v.PV))
	r.requireNoError(r.client.Tracker().Add(&v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "c", UID: "claim"},
		Spec: v1.PersistentVolumeClaimSpec{VolumeName: v.PV.Name}, Status: v1.PersistentVolumeClaimStatus{Phase: v1.ClaimBound}}))
	v.Pod.Spec.Volumes = []v1.Volume{{Name: "data", VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "c"}}}}
	v.Pod.Spec.Containers = []v1.Container{{Name: "app", VolumeMounts: []v1.VolumeMount{{Name: "data", MountPath: "/data", SubPath: "sub"}}}}
	m := volumes.New(filepath.Join(r.root, "noded"), r.client, nil, nil, slog.New(slog.DiscardHandler), k)
	m.KubeletPods = filepath.Join(r.root, "pods")
	return m, v.Pod
}

// startContainer returns the host path of the pod's only mount.
func (r *fixture) startContainer(m *volumes.Manager, pod *v1.Pod) string {
	r.t.Helper()
	r.requireNoError(m.Prepare(r.t.Context(), pod))
	got, err := m.Mounts(r.t.Context(), pod, &pod.Spec.Containers[0], nil)
	r.requireNoError(err)
	return got[0].HostPath
}

// releaseSpy runs a hook before each Release.
type releaseSpy struct {
	*Volumes
	beforeRelease func()
}

func (s *releaseSpy) Release(ctx context.Context, uid types.UID) error {
	s.beforeRelease()
	return s.Volumes.Release(ctx, uid)
}

func TestRelease_SubPathIsUnmountedBeforeTheDriverIsCalled(t *testing.T) {
	r := newFixture(t)
	spy := &releaseSpy{Volumes: r.Volumes}
	m, pod := r.newManagerAndPod(spy, r.newPodVolume("a", "v"))
	subPath := r.startContainer(m, pod)
	spy.beforeRelease = func() {
		if got, err := mounts.Below(subPath); len(got) > 0 || err != nil {
			t.Errorf("got mounts %q, %v when the driver is called, want none for the subPath", got, err)
		}
	}
	r.requireNoError(m.Release(t.Context(), pod.UID))
	if got := r.callCount("NodeUnstageVolume", "v"); got != 1 {
		t.Errorf("got %d calls of NodeUnstageVolume, want 1", got)
	}
	r.expectCleanedUp()
}

func TestUnstage_RefusedWhileTheDeviceIsMountedElsewhere(t *testing.T) {
	r := newFixture(t)
	// The kubelet directory is a bind mount, so that every mount in it shows twice.
	twin := t.TempDir()
	r.requireNoError(unix.Mount(r.root, twin, "", unix.MS_BIND, ""))
	t.Cleanup(func() { r.requireNoError(mounts.Remove(twin)) })
	v := r.newPodVolume("a", "v")
	r.putVolumeOnExt4("v")
	published, other := r.mustMountVolume(v).Path, filepath.Join(r.disk, "other")
	r.requireNoError(unix.Unmount(filepath.Join(r.disk, "volumes/v/data"), 0)) // a real driver has no mount but the staging one
	r.requireNoError(errors.Join(os.Mkdir(published+"/sub", 0o700), os.Mkdir(other, 0o700)))
	r.requireNoError(mounts.Bind(published+"/sub", other, false))
	if got := r.BlockedUnstages(); len(got) > 0 {
		t.Errorf("got the problems %q while a pod uses the volume, want none", got)
	}
	r.mustReleasePodVolumes("a")
	if got := r.BlockedUnstages(); len(got) != 1 || !strings.Contains(got[0], other) {
		t.Errorf("got the problems %q, want one that names %s", got, other)
	}
	if got := r.callCount("NodeUnstageVolume", "v"); got != 0 {
		t.Errorf("got %d calls of NodeUnstageVolume while %s is mounted, want 0", got, other)
	}
	r.requireNoError(unix.Unmount(other, 0))
	r.expectCleanedUp()
}

func TestUnmountStorage_UnstagesAndPrepareMountsAgain(t *testing.T) {
	r := newFixture(t)
	m, pod := r.newManagerAndPod(r.Volumes, r.newPodVolume("a", "v"))
	r.writeTestData(r.startContainer(m, pod) + "/file")
	r.requireNoError(m.UnmountStorage(t.Context(), pod.UID))
	if got, err := mounts.Below(r.root); len(got) > 0 || err != nil || r.callCount("NodeUnstageVolume", "v") != 1 {
		t.Errorf("got mounts %q, %v and calls %q, want no mount and one NodeUnstageVolume", got, err, r.driver.Calls())
	}
	if got, err := os.ReadFile(r.startContainer(m, pod) + "/file"); string(got) != "precious" {
		t.Errorf("got %q, %v after the shutdown was called off, want the pod's file", got, err)
	}
	r.requireNoError(m.Release(t.Context(), pod.UID))
	r.expectCleanedUp()
}

func TestUnstageUnused_WaitsOnlyForAPendingOperation(t *testing.T) {
	for _, c := range []struct {
		fault     csidriver.Fault
		busyFor   time.Duration
		wantError bool
	}{{"Aborted", 0, false}, {"Aborted", time.Minute, true}, {"Internal", 0, true}} {
		r := newFixture(t)
		v := r.newPodVolume("a", "v")
		r.mustMountVolume(v)
		r.pendingSince.Store(new(time.Now().Add(-c.busyFor)))
		r.requireNoError(r.driver.Fail("NodeUnstageVolume", c.fault))
		r.requireNoError(r.Release(t.Context(), v.Pod.UID))
		r.requireNoError(r.driver.Fail("NodeUnstageVolume", c.fault))
		if err := r.UnstageUnused(t.Context()); (err != nil) != c.wantError {
			t.Errorf("%s for %v: got %v, want an error: %v", c.fault, c.busyFor, err, c.wantError)
		}
		r.expectCleanedUp()
	}
}

func TestUnmountStorage_FlushesWithoutTheDriver(t *testing.T) {
	r := newFixture(t)
	v := r.newPodVolume("a", "v")
	image := r.putVolumeOnExt4("v")
	m, pod := r.newManagerAndPod(r.Volumes, v)
	r.writeTestData(r.startContainer(m, pod) + "/file")
	r.requireNoError(r.driver.Fail("NodeUnpublishVolume", "Unavailable"))
	if err := m.UnmountStorage(t.Context(), pod.UID); err == nil {
		t.Error("got no error, want the driver's")
	}
	if got, err := exec.Command("debugfs", "-R", "cat /sub/file", image).Output(); string(got) != "precious" {
		t.Errorf("got %q, %v on the device, want the pod's file", got, err)
	}
}

func TestFSGroup_AppliedForEachPod(t *testing.T) {
	prerequisite.Root(t)
	r := newFixture(t, withoutCapability(spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP))
	cfg := r.cfg
	cfg.Own = nil // use the default, as noded does
	r.Volumes = New(cfg)
	first := r.newPodVolume("a", "v")
	r.writeTestData(r.mustMountVolume(first).Path + "/file")
	second := &kind.Volume{Pod: podWithUID("b"), Name: "data", PV: first.PV}
	second.Pod.Spec.SecurityContext = &v1.PodSecurityContext{FSGroup: new(int64(1001))}
	var st unix.Stat_t
	if err := unix.Stat(r.mustMountVolume(second).Path+"/file", &st); err != nil || st.Gid != 1001 {
		t.Errorf("got group %d, %v while another pod has the volume, want 1001", st.Gid, err)
	}
	if got := r.Pods(); !slices.Equal(got, []types.UID{"a", "b"}) {
		t.Errorf("got pods %q, want a and b", got)
	}
}
