package driver

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
)

// dropCapSysResource drops CAP_SYS_RESOURCE, which an online ext4 resize needs and which containers usually lack.
func dropCapSysResource(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so the thread exits with the test
	h := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var c [2]unix.CapUserData
	if err := unix.Capget(&h, &c[0]); err != nil {
		t.Fatal(err)
	}
	c[0].Effective &^= 1 << unix.CAP_SYS_RESOURCE
	if err := unix.Capset(&h, &c[0]); err != nil {
		t.Fatal(err)
	}
}

func TestNodeExpand_OfflineWithoutSysResource(t *testing.T) {
	dropCapSysResource(t)
	d, staging := newDriver(t.TempDir()), filepath.Join(t.TempDir(), "staging")
	v := createVolume(t, d, "v", "ext4")
	stage := func() {
		t.Helper()
		if _, err := d.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: v.VolumeId, StagingTargetPath: staging, VolumeCapability: volumeCapability("ext4")}); err != nil {
			t.Fatal(err)
		}
	}
	unstage := func() {
		t.Helper()
		if _, err := d.NodeUnstageVolume(t.Context(), &csi.NodeUnstageVolumeRequest{VolumeId: v.VolumeId, StagingTargetPath: staging}); err != nil {
			t.Fatal(err)
		}
	}
	expand := func() error {
		_, err := d.NodeExpandVolume(t.Context(), &csi.NodeExpandVolumeRequest{VolumeId: v.VolumeId, VolumePath: staging, StagingTargetPath: staging})
		return err
	}
	stage()
	defer unstage()
	if _, err := d.ControllerExpandVolume(t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: v.VolumeId, CapacityRange: &csi.CapacityRange{RequiredBytes: 40*mib + 4096}}); err != nil {
		t.Fatal(err)
	}
	if err := expand(); disks.CodeOf(err) != disks.FailedPrecondition {
		t.Fatalf("online expansion: got %v, want FailedPrecondition", err)
	}
	unstage()
	stage()
	if err := expand(); err != nil {
		t.Fatal(err)
	}
}
