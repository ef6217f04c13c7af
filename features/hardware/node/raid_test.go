package node

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// addMirror adds a healthy RAID 1 on sda1 and sdb1, with some attributes changed.
func (h fakeHost) addMirror(changes map[string]string) {
	h.t.Helper()
	attributes := map[string]string{
		"level": "raid1", "array_state": "clean", "metadata_version": "1.2", "raid_disks": "2", "degraded": "0",
		"sync_action": "idle", "sync_completed": "none", "dev-sda1/state": "in_sync", "dev-sdb1/state": "in_sync,write_mostly",
	}
	maps.Copy(attributes, changes)
	h.write("block/md0/md", attributes)
	h.link("block/md0/md/dev-sda1/block", h.addDisk("sda", "ata1", "ATA", "ZX01")+"/sda1")
	h.link("block/md0/md/dev-sdb1/block", h.addDisk("sdb", "ata2", "ATA", "ZX02")+"/sdb1")
}

func TestRAID_States(t *testing.T) {
	const (
		md0  = " md0: the RAID array /dev/md0 "
		sda1 = "/dev/sda1 (EXAMPLE HD4000, serial number ZX01)"
		sdb1 = "/dev/sdb1 (EXAMPLE HD4000, serial number ZX02)"
	)
	type attributes = map[string]string
	for name, c := range map[string]struct {
		changes attributes
		want    []string
	}{
		"healthy":           {},
		"scheduled check":   {changes: attributes{"sync_action": "check", "sync_completed": "10 / 100"}},
		"waiting for check": {changes: attributes{"sync_action": "check", "sync_completed": "delayed"}},
		"resync":            {changes: attributes{"sync_action": "resync"}},
		"growing":           {changes: attributes{"sync_action": "reshape", "raid_disks": "3 (2)"}},
		"idle spare":        {changes: attributes{"dev-sdc1/state": "spare"}},
		"stripe":            {changes: attributes{"level": "raid0", "degraded": ""}},
		"container":         {changes: attributes{"array_state": "inactive", "metadata_version": "external:imsm"}},
		"inactive":          {attributes{"array_state": "inactive"}, []string{"raid-inactive" + md0 + "is inactive"}},
		"failed member": {
			attributes{"degraded": "1", "dev-sdb1/state": "faulty,write_error"},
			[]string{"raid-degraded" + md0 + "lacks 1 of its 2 disks; failed: " + sdb1 + "; working: " + sda1},
		},
		"nothing to rebuild onto": {attributes{"degraded": "1", "dev-sdb1/state": "faulty", "sync_action": "recover"}, []string{"raid-degraded"}},
		"rebuilding": {
			attributes{"degraded": "1", "dev-sdb1/state": "spare", "sync_action": "recover", "sync_completed": "250 / 1000"},
			[]string{"raid-rebuilding" + md0 + "is rebuilding 1 of its 2 disks (25% done)"},
		},
		"unplugged, and replaced by a spare": {attributes{"dev-sdc1/state": "faulty"}, []string{"raid-member-failed" + md0 + "is complete, but has lost a disk; failed: /dev/sdc1"}},
		"broken stripe":                      {attributes{"level": "raid0", "array_state": "broken"}, []string{"raid-failed"}},
		"RAID 5 without two":                 {attributes{"level": "raid5", "raid_disks": "4", "degraded": "2"}, []string{"raid-failed"}},
		"RAID 6 without two":                 {attributes{"level": "raid6", "raid_disks": "4", "degraded": "2"}, []string{"raid-degraded"}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newFakeHost(t)
			h.addMirror(c.changes)
			wantWarnings(t, raidWarnings(h.sysfs), c.want...)
		})
	}
}

func TestKernelRAID_MemberFailsAndIsReplaced(t *testing.T) {
	if os.Getenv("TRIPOD_GUEST") == "" {
		t.Skip("a real array would be visible to the whole machine: run `make suite NAME=guest-storage`, which is in shard 18")
	}
	t.Setenv("MDADM_NO_UDEV", "1")
	run := func(program string, args ...string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := (hosttool.Tool{Name: program}).Run(ctx, args...); err != nil {
			t.Fatal(err)
		}
	}
	set := func(name, value string) {
		t.Helper()
		if err := os.WriteFile("/sys/block/md0/md/"+name, []byte(value), 0); err != nil {
			t.Fatal(err)
		}
	}
	await := func(want ...health.Code) {
		t.Helper()
		poll.Until(t, time.Minute, "the array has the expected warnings", func() bool {
			return slices.EqualFunc(raidWarnings("/sys"), want, func(w health.Warning, code health.Code) bool { return w.Code == code })
		})
		t.Log(health.Messages(raidWarnings("/sys")))
	}
	for _, loop := range []string{"/dev/loop5", "/dev/loop6", "/dev/loop7"} {
		file := filepath.Join(t.TempDir(), "disk")
		if err := os.WriteFile(file, make([]byte, 16<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		run("busybox", "losetup", loop, file)
	}
	run("mdadm", "--create", "/dev/md0", "--run", "--assume-clean", "--level=1", "--raid-devices=2", "/dev/loop5", "/dev/loop6")
	t.Log("a check, which pauses at sync_max")
	set("sync_max", "2048")
	set("sync_action", "check")
	wantWarnings(t, raidWarnings("/sys"))
	set("sync_max", "max")
	poll.Until(t, time.Minute, "the check ends", func() bool { return attribute("/sys/block/md0/md", "sync_action") == "idle" })

	run("mdadm", "/dev/md0", "--fail", "/dev/loop6")
	await(health.RAIDDegraded)
	if got := raidWarnings("/sys")[0].Message; !strings.HasSuffix(got, "failed: /dev/loop6; working: /dev/loop5") {
		t.Errorf("got %q, want the failed and the working member", got)
	}
	set("sync_max", "2048")
	run("mdadm", "/dev/md0", "--add", "/dev/loop7")
	await(health.RAIDRebuilding)
	set("sync_max", "max")
	await(health.RAIDMemberFailed)
	run("mdadm", "/dev/md0", "--remove", "failed")
	await()
}
