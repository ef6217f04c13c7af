package restic_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/backup/restic"
)

func TestCompareVolume_FindsEachDifference(t *testing.T) {
	const overwrite = `overwrite() { touch -r "$1" "$1.time"; printf X | dd of="$1" conv=notrunc; touch -r "$1.time" "$1"; rm "$1.time"; }; `
	f, source := newFixture(t), t.TempDir()
	shell(t, source, liveNames+"\n"+liveTree+`; echo text >"$(printf '\377')"; echo text >"$moved/file"; touch empty`)
	data, _, err := f.BackupVolume(t.Context(), source, restic.VolumeOptions{})
	must(t, err)
	restored := t.TempDir()
	must(t, f.RestoreVolume(t.Context(), data.Snapshot, restored))
	must(t, f.CompareVolume(t.Context(), data.Snapshot, restored, false))
	for _, c := range []struct{ change, want string }{
		{change: "overwrite kept", want: "other contents"},
		{change: `overwrite "$(printf '\377')"`, want: "other contents"},
		{change: "overwrite packed/a/image", want: "other contents"},
		{change: "rm empty", want: "is missing"},
		{change: `rm "$moved/file"`, want: "is missing"},
		{change: "touch special/more", want: "files and directories"},
		{change: "rm empty; mkdir empty", want: "another type"},
		{change: "chmod g+s marked", want: "another mode"},
		{change: "echo more >>kept", want: "another size"},
		{change: "touch -d 2001-01-01 kept", want: "another modification time"},
	} {
		changed := t.TempDir()
		shell(t, changed, "tar -C "+restored+" --format=posix -Scf - . | tar -xpf -\n"+overwrite+liveNames+"\n"+c.change)
		err := f.CompareVolume(t.Context(), data.Snapshot, changed, false)
		if mismatch, ok := errors.AsType[*restic.MismatchError](err); !ok || !strings.Contains(mismatch.Difference, c.want) {
			t.Errorf("after `%s`: got %v, want a mismatch with %q", c.change, err, c.want)
		}
		must(t, os.RemoveAll(changed))
	}
}

func TestCompareVolume_EmptyVolume(t *testing.T) {
	f, dir := newFixture(t), t.TempDir()
	snapshot := f.backup(t, dir, "").Snapshot
	must(t, f.CompareVolume(t.Context(), snapshot, dir, false))
	shell(t, dir, "touch file")
	if _, ok := errors.AsType[*restic.MismatchError](f.CompareVolume(t.Context(), snapshot, dir, false)); !ok {
		t.Error("got no mismatch for an additional file, want one")
	}
}

func TestCompareStream_FindsOtherAndMissingBytes(t *testing.T) {
	f := newFixture(t)
	data, err := f.BackupStream(t.Context(), "image", strings.NewReader("saved"), 5, restic.BackupOptions{})
	must(t, err)
	for restored, want := range map[string]bool{"saved": false, "saved and more": false, "saveD": true, "save": true} {
		err := f.CompareStream(t.Context(), data.Snapshot, "image", strings.NewReader(restored))
		if _, got := errors.AsType[*restic.MismatchError](err); got != want || !got && err != nil {
			t.Errorf("%q: got %v, want a mismatch: %t", restored, err, want)
		}
	}
}
