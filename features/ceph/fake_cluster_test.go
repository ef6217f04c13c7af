package ceph

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestApplySettings_ChangesNoExistingValue(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", `
*"config-key dump"*) echo '{}';;
*"config dump"*) echo '[{"section": "osd.0", "name": "osd_memory_target", "value": "6442450944"},
  {"section": "global", "name": "mon_memory_target", "value": "4294967296"}]';;`)
	if err := (Client{}).ApplySettings(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := calls(); strings.Contains(got, "_memory_target") || !strings.Contains(got, "config set mon mon_data_avail_warn 15") {
		t.Errorf("got these calls, want only the missing options set:\n%s", got)
	}
}

func TestCreate_NeverRemovesASubvolumeWithTheVolumesName(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", `
*"subvolume info"*) exit 11;;
*"clone status"*) echo '{"status": {"state": "failed"}}';;`)
	err := FileSystem{Name: "fs"}.Create(t.Context(), "v", 1, &Snapshot{Volume: "source", Name: "s"})
	if err == nil || !strings.Contains(err.Error(), "delete the PVC") || strings.Contains(calls(), "subvolume rm") {
		t.Errorf("got the error %v after these calls, want the next step and no removal:\n%s", err, calls())
	}
}

func TestCreate_RemovesTheCopyThatHasLostToAnother(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", `
*"subvolume info"*) echo '{"state": "complete", "bytes_quota": 1}';;
*"config-key dump"*) echo '{}';;
*"subvolume ls"*) echo '[{"name": "v"}, {"name": "v.partial-a"}, {"name": "w.partial-b"}]';;`)
	if err := (FileSystem{Name: "fs"}).Create(t.Context(), "v", 1, &Snapshot{}); err != nil {
		t.Fatal(err)
	}
	if got := calls(); strings.Count(got, "subvolume rm") != 1 || !strings.Contains(got, "subvolume rm fs v.partial-a ") {
		t.Errorf("got these calls, want only v.partial-a removed:\n%s", got)
	}
}

func TestCopySnapshot_WaitsForOtherCopies(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", "*) exit 5;;")
	fs, from := FileSystem{Name: "fs"}, Snapshot{Volume: "source", Name: "s"}
	if err := fs.copySnapshot(t.Context(), from, "failed", 1); err == nil {
		t.Fatal("got no error from a failing program")
	}
	if len(runningCopies) > 0 {
		t.Fatal("a failed copy still counts as running")
	}
	for range maxConcurrentCopies {
		runningCopies <- struct{}{}
		t.Cleanup(func() { <-runningCopies })
	}
	before := calls()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := fs.copySnapshot(ctx, from, "waiting", 1); !errors.Is(err, context.DeadlineExceeded) || calls() != before {
		t.Errorf("got the error %v after these calls, want a wait without a further call:\n%s", err, calls())
	}
}

func TestCreateSnapshot_KeepsAnImageMountable(t *testing.T) {
	snapshots := strings.Join(slices.Repeat([]string{`{"name": "other"}`}, maxImageSnapshots), ",")
	calls := fakeprogram.Install(t, "rbd", fmt.Sprintf(`
*"namespace ls"*) echo '[{"name": "v"}]';;
*"snap ls"*) echo '[%s]';;
*" ls "*) echo '["data"]';;`, snapshots))
	err := BlockPool{Name: "pool"}.CreateSnapshot(t.Context(), Snapshot{Volume: "v", Name: "s"})
	if err == nil || !strings.Contains(err.Error(), "has 490 snapshots") || strings.Contains(calls(), "snap create") {
		t.Errorf("got the error %v after these calls, want a refusal:\n%s", err, calls())
	}
}

func TestRelease_LeavesNoShortEntryForARecordedClient(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", `
*"dump tripod/clients/"*) echo '{"tripod/clients/v.one.a/192.0.2.1:0/1": ""}';;
*"rm tripod/clients/"*) exit 1;;`)
	err := Client{}.Release(t.Context(), Attachment{Volume: "v", ID: "one", Node: "a"}, false)
	if got := calls(); err == nil || strings.Contains(got, "osd blocklist") || !strings.Contains(got, "set tripod/released/192.0.2.1:0/1") {
		t.Errorf("got error %v and these calls, want the client marked as released, and its entry unchanged:\n%s", err, got)
	}
}

func TestIsDiskNeeded_WantsEveryPlacementGroupCleanWithoutIt(t *testing.T) {
	const moved = `{"state": "active+clean+scrubbing", "up": [0, 2, 3], "acting": [0, 2, 3]}`
	for _, c := range []struct {
		name, groups string
		want         bool
	}{
		{name: "moved", groups: moved},
		{name: "no statistics", want: true},
		{name: "peering", groups: moved + `, {"state": "peering", "up": [0, 2, 3], "acting": [0, 2, 3]}`, want: true},
		{name: "degraded", groups: moved + `, {"state": "active+undersized+degraded", "up": [0, 2], "acting": [0, 2]}`, want: true},
		{name: "a member again", groups: moved + `, {"state": "active+clean+remapped", "up": [0, 2], "acting": [0, 2, 1]}`, want: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			fakeprogram.Install(t, "ceph", `*"pg dump"*) echo '{"pg_stats": [`+c.groups+`]}';;`)
			if got, err := (Client{}).IsDiskNeeded(t.Context(), 1); err != nil || got != c.want {
				t.Errorf("got %t and the error %v, want %t", got, err, c.want)
			}
		})
	}
}

func TestReplaceShortEntries_BlocksOnlyAHostThatIsKnownToBeSilent(t *testing.T) {
	const blockHost, unblockHost = "blocklist add 192.0.2.1:0/0", "blocklist rm 192.0.2.1:0/0"
	const empty = "echo '[]'"
	for _, c := range []struct {
		name, quorumAge, secondMonitor, blocklist, addClient string
		wantBlock, wantUnblock, wantErr                      bool
	}{
		{name: "silent", quorumAge: "600", secondMonitor: empty, wantBlock: true, wantUnblock: true},
		{name: "connected", quorumAge: "600", secondMonitor: `echo '[{"socket_addr": {"addr": "192.0.2.1:40000"}}]'`},
		{name: "connected from another address", quorumAge: "600", secondMonitor: `echo '[{"addrs": {"addrvec": [{"addr": "192.0.2.1:0"}]}}]'`},
		{name: "after an election", quorumAge: "20", secondMonitor: empty},
		{name: "a monitor fails", quorumAge: "600", secondMonitor: "exit 5", wantErr: true},
		{name: "an administrator's entry", quorumAge: "600", secondMonitor: empty, blocklist: `"192.0.2.1:0/0": ""`},
		{name: "interrupted", quorumAge: "600", secondMonitor: empty, addClient: "exit 5", wantBlock: true, wantErr: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			calls := fakeprogram.Install(t, "ceph", `
*quorum_status*) echo '{"quorum_names": ["a", "b"], "quorum_age": `+c.quorumAge+`}';;
*"mon.a sessions"*) echo '[{"socket_addr": {"addr": "192.0.2.2:40000"}}]';;
*"mon.b sessions"*) `+c.secondMonitor+`;;
*"osd dump"*) echo '{"blocklist": {`+c.blocklist+`}}';;
*"blocklist add 192.0.2.1:0/7"*) `+c.addClient+`;;`)
			err := Client{}.replaceShortEntries(t.Context(), []clientRecord{{address: "192.0.2.1:0/7"}})
			got := calls()
			if (err != nil) != c.wantErr || strings.Contains(got, blockHost) != c.wantBlock || strings.Contains(got, unblockHost) != c.wantUnblock ||
				strings.Contains(got, "blocklist rm 192.0.2.1:0/7") != c.wantBlock {
				t.Errorf("got error %v and these calls, want %+v:\n%s", err, c, got)
			}
		})
	}
}

func TestCopyCapture_ChecksTheRoomOnlyAfterTheEarlierCopy(t *testing.T) {
	// The first copy hangs in its first step.
	calls := fakeprogram.Install(t, "ceph", `
*"subvolume info"*first*|*"subvolume info"*second*) echo '{"data_pool": "data", "bytes_used": 600}';;
*"df detail"*) echo '{"stats": {"total_bytes": 1000, "total_avail_bytes": 1000}, "pools": [{"name": "data", "stats": {"max_avail": 1000}}]}';;
*) exec /bin/sleep 60;;`)
	volumes := FileSystem{Name: "fs"}
	ctx, cancel := context.WithCancel(t.Context())
	var first sync.WaitGroup
	defer first.Wait()
	defer cancel()
	first.Go(func() { _ = volumes.CopyCapture(ctx, Snapshot{Volume: "first", Name: "backup-a"}) }) // It is canceled.
	poll.Until(t, time.Minute, "the first copy has checked the room", func() bool { return strings.Contains(calls(), "df detail") })

	limited, stop := context.WithTimeout(ctx, time.Second)
	defer stop()
	err := volumes.CopyCapture(limited, Snapshot{Volume: "second", Name: "backup-b"})
	if !errors.Is(err, context.DeadlineExceeded) || strings.Contains(calls(), "second") {
		t.Errorf("got error %v and these calls, want the second copy to wait:\n%s", err, calls())
	}
}
