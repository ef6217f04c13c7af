package driver

import (
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// The wrong disk, or none, may be mounted. Each error must name the volume, its location and the remedy.
func TestMissingVolume_ReportedWithRemedy(t *testing.T) {
	prerequisite.LoopDevices(t)
	dir, staging := t.TempDir(), t.TempDir()
	isNeeded := func(string) bool { return true }
	synctest.Test(t, func(t *testing.T) {
		d := newDriver(dir)
		stage := func() error {
			_, err := d.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: "default/v", StagingTargetPath: filepath.Join(staging, "s"), VolumeCapability: volumeCapability("")})
			return err
		}
		checkMessage := func(operation string, err string) {
			t.Helper()
			for _, part := range []string{"volume default/v is not on node n1 in " + dir, "mount the disk", "delete the PVC and its pod"} {
				if !strings.Contains(err, part) {
					t.Errorf("%s: got %q, want it to contain %q", operation, err, part)
				}
			}
		}
		_, grow := d.ControllerExpandVolume(t.Context(), &csi.ControllerExpandVolumeRequest{VolumeId: "default/v", CapacityRange: &csi.CapacityRange{RequiredBytes: 1}})
		_, snap := d.CreateSnapshot(t.Context(), &csi.CreateSnapshotRequest{SourceVolumeId: "default/v", Name: "s"})
		if len(d.Missing(isNeeded)) > 0 {
			t.Errorf("got missing volumes %q, want none before a pod requests one", d.Missing(isNeeded))
		}
		for operation, err := range map[string]error{"staging": stage(), "growing": grow, "a snapshot": snap} {
			if disks.CodeOf(err) != disks.NotFound {
				t.Fatalf("%s: got %v, want NotFound", operation, err)
			}
			checkMessage(operation, err.Error())
		}
		if m := d.Missing(isNeeded); len(m) != 1 {
			t.Fatalf("got missing volumes %q, want one", m)
		}
		checkMessage("the node", d.Missing(isNeeded)[0])
		if m := d.Missing(func(string) bool { return false }); len(m) > 0 {
			t.Fatalf("got missing volumes %q, want none after the pod's deletion", m)
		}
	})
	d := newDriver(dir)
	if _, _, _, err := d.lockAndOpenVolume(t.Context(), "staged", "default/v", volumeCapability(""), nil); err == nil || len(d.Missing(isNeeded)) != 1 {
		t.Fatalf("got %v and missing volumes %q, want an error and one entry", err, d.Missing(isNeeded))
	}
	if _, _, _, err := d.lockAndOpenVolume(t.Context(), "staged", "fast/v", volumeCapability(""), nil); err == nil || len(d.Missing(isNeeded)) != 2 || !strings.Contains(d.Missing(isNeeded)[1], "has no pool fast") {
		t.Fatalf("got %v and missing volumes %q, want an error and an entry for pool fast", err, d.Missing(isNeeded)) // the pool is no longer configured
	}
	delete(d.missingVolumesByHandle, "fast/v")
	createVolume(t, d, "v", "")
	_, dev, done, err := d.lockAndOpenVolume(t.Context(), "staged", "default/v", volumeCapability(""), nil)
	if err != nil || len(d.Missing(isNeeded)) > 0 {
		t.Fatalf("got %v and missing volumes %q, want neither once the volume exists", err, d.Missing(isNeeded))
	}
	defer done()
	if dev.Name() == "" {
		t.Error("got an empty device path, want the volume's device")
	}
}
