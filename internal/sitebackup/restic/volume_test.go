package restic_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/sitebackup/restic"
)

// wrapped runs restic from a shell script, in which $restic is the real program.
func (f fixture) wrapped(t *testing.T, script string) fixture {
	path := filepath.Join(t.TempDir(), "restic")
	must(t, os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\nrestic=%q\n%s\n", f.Program, script), 0o700))
	f.Program = path
	return f
}

func TestBackupVolume_FailsIfResticLeavesSomethingOut(t *testing.T) {
	f, source := newFixture(t), t.TempDir()
	shell(t, source, "mkdir dir; touch file other")
	for name, c := range map[string]struct{ script, want string }{
		"an empty file":      {script: `exec "$restic" "$@" --exclude=file`, want: "restic saved 1 files"},
		"an empty directory": {script: `exec "$restic" "$@" --exclude=dir`, want: "in 0 directories"},
		"an attribute":       {script: `echo "can not obtain extended attribute user.a for file:" >&2; exec "$restic" "$@"`, want: "incomplete"},
	} {
		_, _, err := f.wrapped(t, c.script).BackupVolume(t.Context(), source, restic.VolumeOptions{})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, c.want)
		}
	}
}

func TestBackupVolume_UsesParentOnlyIfNoFileChangedAroundItsCapture(t *testing.T) {
	f, source := newFixture(t), t.TempDir()
	before := time.Now()
	shell(t, source, "echo text >file")
	after := time.Now()
	snapshot := f.backup(t, source, "").Snapshot
	printsArguments := f.wrapped(t, `for argument; do case $argument in --force|--parent=*) echo "$argument" >&2;; esac; done; exit 1`)
	for name, c := range map[string]struct {
		parent *restic.Parent
		want   string
	}{
		"no parent":        {want: "--force"},
		"a deleted parent": {parent: &restic.Parent{Snapshot: strings.Repeat("0", 64)}, want: "--force"},
		"captured at once": {parent: &restic.Parent{Snapshot: snapshot, From: before, To: after}, want: "--force"},
		"captured later":   {parent: &restic.Parent{Snapshot: snapshot, From: after.Add(time.Minute), To: after.Add(time.Hour)}, want: "--parent=" + snapshot},
	} {
		_, _, err := printsArguments.BackupVolume(t.Context(), source, restic.VolumeOptions{Parent: c.parent})
		if !strings.HasSuffix(fmt.Sprint(err), ": "+c.want) {
			t.Errorf("%s: got %v, want only the argument %s", name, err, c.want)
		}
	}
}

func TestBackupDir_ErrorKeepsItsCause(t *testing.T) {
	f, source := newFixture(t), t.TempDir()
	shell(t, source, `mkdir -p "$(for i in $(seq 500); do printf salaries/; done)"`)
	_, err := f.BackupDir(t.Context(), source, restic.BackupOptions{})
	if text := fmt.Sprint(err); !strings.Contains(text, "file name too long") || len(text) > 1000 {
		t.Errorf("got %q, want a short message with the cause", text)
	}
	if causes, hasNames := restic.CausesWithoutNames(err); !hasNames || strings.Join(causes, "|") != "file name too long" {
		t.Errorf("got %q, %v, want only the cause", causes, hasNames)
	}
}

func TestRestoreDir_LiveVolumeWhoseDirectoriesWereDeletedAfterTheScan(t *testing.T) {
	f, source, target := newFixture(t), t.TempDir(), t.TempDir()
	shell(t, source, `mkdir -p tmp/job old; echo text >kept; echo data >tmp/job/image; truncate -s 17G tmp/job/image; ln tmp/job/image image
		mkdir -p "old/$(for i in $(seq 400); do printf directory/; done)"`)
	// restic still reaches the long path, through its open parent.
	deleting := f.wrapped(t, `rm -r tmp; mv old new; exec "$restic" "$@"`)
	data, _, err := deleting.BackupVolume(t.Context(), source, restic.VolumeOptions{Live: true})
	must(t, err)
	must(t, f.RestoreDir(t.Context(), data.Snapshot, "", target))
	shell(t, target, `[ "$(cat kept)" = text ] && [ "$(head -c 4 image)" = data ] && [ "$(stat -c %s image)" = $((17 << 30)) ]`)
}
