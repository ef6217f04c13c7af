package device

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/local"
)

// After an operator enlarges the device and updates the PersistentVolume and the PVC, the file system is resized online
// and the PVC's expansion completes.
func TestRefresh_ExpandsLocalVolume(t *testing.T) {
	prerequisite.Programs(t, "mkfs.xfs", "xfs_growfs")
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup", "blkid", "mount", "mkfs.ext4")
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	run := func(args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
		if err != nil {
			t.Fatalf("%q: %v: %s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	disk := filepath.Join(dir, "disk")
	run("truncate", "-s", "320M", disk)
	dev := run("losetup", "--find", "--show", disk)
	t.Cleanup(func() { _ = exec.Command("losetup", "--detach", dev).Run() })

	storage := func(s string) v1.ResourceList { return v1.ResourceList{v1.ResourceStorage: resource.MustParse(s)} }
	xfs := "xfs" // resizing ext4 online would need CAP_SYS_RESOURCE
	claim := &v1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "c"}, Status: v1.PersistentVolumeClaimStatus{
		Capacity: storage("320Mi"), AllocatedResources: storage("400Mi"),
		AllocatedResourceStatuses: map[v1.ResourceName]v1.ClaimResourceStatus{v1.ResourceStorage: v1.PersistentVolumeClaimNodeResizePending}}}
	client := fake.NewClientset(claim)
	owners := &podfiles.FSGroupApplier{Roots: []string{dir}}
	v := &kind.Volume{Pod: &v1.Pod{}, Name: "v", Dir: filepath.Join(dir, "pod"), Claim: claim, PV: &v1.PersistentVolume{Spec: v1.PersistentVolumeSpec{
		Capacity: storage("400Mi"), PersistentVolumeSource: v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: dev, FSType: &xfs}}}}}
	k := Kind{Owners: owners, Client: client}
	if _, err := k.Mount(t.Context(), v); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = mounts.Remove(v.Dir) })
	before, err := k.Measure(t.Context(), v)
	if err != nil {
		t.Fatal(err)
	}
	run("truncate", "-s", "400M", disk)
	run("losetup", "--set-capacity", dev)
	if err := k.Refresh(t.Context(), v); err != nil {
		t.Fatal(err)
	}
	if after, err := k.Measure(t.Context(), v); err != nil || after.Capacity < before.Capacity+20<<20 {
		t.Errorf("got %d bytes before and %d after (error %v), want at least 20 MiB more", before.Capacity, after.Capacity, err)
	}
	pvcStatus := func() string {
		c, err := client.CoreV1().PersistentVolumeClaims("ns").Get(t.Context(), "c", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		q := c.Status.Capacity[v1.ResourceStorage]
		return q.String() + string(c.Status.AllocatedResourceStatuses[v1.ResourceStorage])
	}
	if got := pvcStatus(); got != "400Mi" {
		t.Errorf("got PVC status %q, want 400Mi", got)
	}

	// A directory needs no resize, so only its PVC is updated.
	if v.Claim, err = client.CoreV1().PersistentVolumeClaims("ns").UpdateStatus(t.Context(), claim, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	v.PV.Spec.Local.Path = dir
	if err := (local.Kind{Owners: owners, Client: client}).Refresh(t.Context(), v); err != nil {
		t.Fatal(err)
	}
	if got := pvcStatus(); got != "400Mi" {
		t.Errorf("directory volume: got PVC status %q, want 400Mi", got)
	}
	if _, err := os.Stat(v.Dir); err != nil {
		t.Error(err)
	}
}
