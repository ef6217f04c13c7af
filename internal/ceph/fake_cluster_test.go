package ceph

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fakeCeph replaces the program ceph with the branches of a shell's case statement on its arguments.
func fakeCeph(t *testing.T, branches string) (calls func() string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "ceph")
	script := "#!/bin/sh\necho \"$*\" >>\"$0.calls\"\ncase \"$*\" in\n" + branches + "\nesac\n"
	if err := os.WriteFile(path, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(path))
	return func() string {
		data, _ := os.ReadFile(path + ".calls") // It is missing before the first call.
		return string(data)
	}
}

func TestApplySettings_ChangesNoExistingValue(t *testing.T) {
	calls := fakeCeph(t, `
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
	calls := fakeCeph(t, `
*"subvolume info"*) exit 11;;
*"clone status"*) echo '{"status": {"state": "failed"}}';;`)
	err := FileSystem{Name: "fs"}.Create(t.Context(), "v", 1, &Snapshot{Volume: "source", Name: "s"})
	if err == nil || !strings.Contains(err.Error(), "delete the PVC") || strings.Contains(calls(), "subvolume rm") {
		t.Errorf("got the error %v after these calls, want the next step and no removal:\n%s", err, calls())
	}
}

func TestCreate_RemovesTheCopyThatHasLostToAnother(t *testing.T) {
	calls := fakeCeph(t, `
*"subvolume info"*) echo '{"state": "complete", "bytes_quota": 1}';;
*"subvolume ls"*) echo '[{"name": "v"}, {"name": "v.partial-a"}, {"name": "w.partial-b"}]';;`)
	if err := (FileSystem{Name: "fs"}).Create(t.Context(), "v", 1, &Snapshot{}); err != nil {
		t.Fatal(err)
	}
	if got := calls(); strings.Count(got, "subvolume rm") != 1 || !strings.Contains(got, "subvolume rm fs v.partial-a ") {
		t.Errorf("got these calls, want only v.partial-a removed:\n%s", got)
	}
}

func TestCopySnapshot_WaitsForOtherCopies(t *testing.T) {
	calls := fakeCeph(t, "*) exit 5;;")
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
