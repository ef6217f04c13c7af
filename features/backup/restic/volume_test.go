package restic_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/backup/restic"
)

// wrapped runs restic from a shell script, in which $restic is the real program.
func (f fixture) wrapped(t *testing.T, script string) fixture {
	path := filepath.Join(t.TempDir(), "restic")
	must(t, os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\nrestic=%q\n%s\n", f.Program, script), 0o700))
	f.Program = path
	return f
}

// leavingOut returns a script for wrapped whose backups lack a file.
func leavingOut(name string) string {
	return `if [ "$2" = backup ]; then set -- "$@" --exclude=` + name + `; fi; exec "$restic" "$@"`
}

func TestBackupVolume_FailsIfResticLeavesSomethingOut(t *testing.T) {
	f, source := newFixture(t), t.TempDir()
	shell(t, source, "mkdir dir; touch file other; ln -s file link; mkfifo fifo")
	_, _, err := f.BackupVolume(t.Context(), source, restic.VolumeOptions{})
	must(t, err)
	for name, c := range map[string]struct{ script, want string }{
		"an empty file":      {script: leavingOut("file"), want: "restic saved 1 files"},
		"an empty directory": {script: leavingOut("dir"), want: "in 0 directories"},
		"a symbolic link":    {script: leavingOut("link"), want: "restic saved 1 symbolic links and special files, but the volume has 2"},
		"a FIFO":             {script: leavingOut("fifo"), want: "restic saved 1 symbolic links and special files, but the volume has 2"},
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
	must(t, f.RestoreVolume(t.Context(), data.Snapshot, target))
	shell(t, target, `[ "$(cat kept)" = text ] && [ "$(head -c 4 image)" = data ] && [ "$(stat -c %s image)" = $((17 << 30)) ]`)
}

// BackupDir saves a directory as 0.2.0 saved a volume.
func TestRestoreVolume_PathsThatFitOnlyWithoutTheTarget(t *testing.T) {
	f, source, target := newFixture(t), t.TempDir(), t.TempDir()
	root, err := os.OpenRoot(source)
	must(t, err)
	defer root.Close()
	// pathOf returns a path of the given length, and creates its parents.
	pathOf := func(start string, length int) string {
		dir := start + strings.Repeat("/"+strings.Repeat("d", 199), (length-len(start)-2)/200)
		must(t, root.MkdirAll(dir, 0o750))
		return dir + "/" + strings.Repeat("f", length-len(dir)-1)
	}
	const odd = "a/b/[*]:\n/0123456789/\xff\n"
	longest, twin, sibling := pathOf(odd, 4095), pathOf("1/3/5/7/9/b/d/f/h/j", 4095), pathOf(strings.ReplaceAll(odd, "\xff", "\xfe"), 4090)
	must(t, root.WriteFile(longest, []byte("linked"), 0o640))
	must(t, root.Link(longest, twin))
	must(t, root.Link(longest, "z"))
	must(t, root.WriteFile(sibling, []byte("separate"), 0o600))
	must(t, root.Symlink("z", pathOf(odd, 4094)))
	must(t, root.MkdirAll(pathOf(odd, 4093), 0o700))
	shell(t, source, "truncate -s 64M sparse")

	must(t, f.RestoreVolume(t.Context(), f.backup(t, source, "").Snapshot, target))
	const describe = `export LC_ALL=C; find . -printf '%p %y %m %T@ %n %l\n' | sort; find . -type f -execdir cksum {} + | sort`
	if got, want := shell(t, target, describe), shell(t, source, describe); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	shell(t, target, `[ "$(stat -c %b sparse)" -lt 4096 ]`)
}

func TestBackupVolume_RemovesTheLinkOfAKilledBackup(t *testing.T) {
	f, mounts := newFixture(t), t.TempDir()
	shell(t, mounts, "mkdir volume; ln -s missing .tripod-supplement-killed; ln -s volume .tripod-supplement-running")
	_, _, err := f.BackupVolume(t.Context(), mounts+"/volume", restic.VolumeOptions{})
	must(t, err)
	if got, want := shell(t, mounts, "LC_ALL=C ls -A"), ".tripod-supplement-running\nvolume\n"; got != want {
		t.Errorf("got the files %q, want %q", got, want)
	}
}

// Liberia was 44 minutes and 30 seconds behind UTC until 1972, and restic stores an offset in whole minutes.
func TestRestoreVolume_KeepsTimesInAnyZoneOfTheHost(t *testing.T) {
	f, source, target := newFixture(t), t.TempDir(), t.TempDir()
	// This file has one type of local time and no transitions (RFC 8536).
	const offsetSeconds = -(44*60 + 30)
	zone, err := binary.Append([]byte("TZif"+strings.Repeat("\x00", 16)), binary.BigEndian, []int32{0, 0, 0, 0, 1, 4, offsetSeconds})
	must(t, err)
	hostZone := filepath.Join(t.TempDir(), "localtime")
	must(t, os.WriteFile(hostZone, append(zone, "\x00\x00MMT\x00"...), 0o600))
	shell(t, source, "touch -d @1000 file")

	onHost := f.wrapped(t, `export TZ="${TZ:-`+hostZone+`}"; exec "$restic" "$@"`)
	data, _, err := onHost.BackupVolume(t.Context(), source, restic.VolumeOptions{})
	must(t, err)
	must(t, onHost.RestoreVolume(t.Context(), data.Snapshot, target))
	if got := shell(t, target, "stat -c %Y file"); got != "1000\n" {
		t.Errorf("got the time %q, want 1000", got)
	}
}
