package iscsi

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCheckpoint_UnreadableFileIsNotAnUnusedDisk(t *testing.T) {
	k, _ := newFakeTarget(t)
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	mustAttachVolume(t, k, "b", volumeSourceWithPortal("192.0.2.9"))
	if err := os.WriteFile(k.checkpointFiles("a")[0], []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if names, err := k.VolumesInUse(); err == nil {
		t.Errorf("got %q in use, want an error", names)
	}
	if devices, err := k.BlockDevices("a"); err == nil {
		t.Errorf("got the devices %q, want an error", devices)
	}
	if err := k.Release(t.Context(), "b"); len(remainingFakeSessionsAndRecords(k)) == 0 {
		t.Errorf("releasing another pod closed the session, with the result %v", err)
	}
}

func TestRelease_BusyDiskOfAnOperatorSessionStaysInUse(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup")
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	k, _ := newFakeTarget(t)
	mustAttachVolume(t, k, "a", volumeSourceWithPortal("192.0.2.9"))
	file, image, device := k.checkpointFiles("a")[0], t.TempDir()+"/disk", k.initiator.devDir+"/sdx"
	n, err := readCheckpoint(file)
	n.Made, n.Claim = false, "claim"
	check(err, writeCheckpoint(file, n), os.WriteFile(image, make([]byte, 1<<20), 0o600))
	out, err := exec.Command("losetup", "--find", "--show", image).Output()
	check(err)
	loop := strings.TrimSpace(string(out))
	defer func() { check(exec.Command("losetup", "--detach", loop).Run()) }()
	unmounting, err := os.OpenFile(loop, os.O_RDONLY|os.O_EXCL, 0)
	check(err, os.Remove(device), os.Symlink(loop, device))

	if err := k.Release(t.Context(), "a"); err == nil || len(k.InUse()) != 1 {
		t.Errorf("got %v and %q in use, want an error and the disk in use", err, k.InUse())
	}
	check(unmounting.Close())
	mustReleasePodVolumes(t, k, "a")
}
