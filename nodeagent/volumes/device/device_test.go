package device

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

func TestMount_BlockAndFilesystemModes(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup", "blkid", "mount", "mkfs.ext4")
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	if err := os.WriteFile(dir+"/disk", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(dir+"/disk", 32<<20); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("losetup", "--find", "--show", dir+"/disk").CombinedOutput()
	if err != nil {
		t.Fatalf("losetup: %v: %s", err, out)
	}
	dev := strings.TrimSpace(string(out))
	t.Cleanup(func() { _ = exec.Command("losetup", "--detach", dev).Run() })
	if err := os.Symlink(dev, dir+"/by-id"); err != nil {
		t.Fatal(err)
	}
	k := Kind{Owners: &podfiles.FSGroupApplier{Roots: []string{dir}}}
	group := int64(4242)
	block := v1.PersistentVolumeBlock
	volumeFor := func(pod, path string, mode *v1.PersistentVolumeMode) *kind.Volume {
		return &kind.Volume{Pod: &v1.Pod{ObjectMeta: metav1.ObjectMeta{Name: pod, UID: types.UID(pod)}, Spec: v1.PodSpec{SecurityContext: &v1.PodSecurityContext{FSGroup: &group}}}, Name: "v", Dir: filepath.Join(dir, pod, "v"),
			PV: &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{VolumeMode: mode, PersistentVolumeSource: v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: path}}}}}
	}
	if k.Is(volumeFor("a", dir, nil)) || !k.Is(volumeFor("a", dir, &block)) || !k.Is(volumeFor("a", dir+"/by-id", nil)) {
		t.Error("Is must accept every local volume except a directory with volumeMode Filesystem")
	}
	raw := volumeFor("a", dir+"/by-id", &block)
	if p, err := k.Mount(t.Context(), raw); err != nil || p != (kind.Location{Path: dev, Block: true}) {
		t.Errorf("Block mode: got %+v, %v, want the resolved device path", p, err)
	}
	if s, err := k.Measure(t.Context(), raw); err != nil || s.Capacity != 32<<20 {
		t.Errorf("got %+v, %v, want a capacity of 32 MiB", s, err)
	}
	if _, err := k.Mount(t.Context(), volumeFor("a", dir, &block)); err == nil || !strings.Contains(err.Error(), "is not a block device") {
		t.Errorf("a directory with volumeMode Block: got %v, want an error with \"is not a block device\"", err)
	}
	for _, pod := range []string{"a", "b", "a"} {
		v := volumeFor(pod, dir+"/by-id", nil)
		if p, err := k.Mount(t.Context(), v); err != nil || p != (kind.Location{Path: v.Dir}) {
			t.Fatalf("Filesystem mode: got %+v, %v, want the pod's volume directory", p, err)
		}
	}
	if err := os.WriteFile(dir+"/a/v/f", []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(dir + "/b/v/f"); string(b) != "x" {
		t.Errorf("second pod: got %q, %v, want the first pod's data", b, err)
	}
	var st unix.Stat_t
	if err := unix.Stat(dir+"/b/v", &st); err != nil || st.Gid != 4242 {
		t.Errorf("got group %d, %v, want 4242", st.Gid, err)
	}
	for _, pod := range []string{"a", "b"} {
		if err := mounts.Remove(filepath.Join(dir, pod)); err != nil {
			t.Error(err)
		}
	}
}
