package restic_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// liveTree creates each kind of file that the supplement has. In it, $moved is the directory that a backup moves there.
const (
	liveNames = `long=$(printf %0250d 0); moved=deep/a/$long`
	liveTree  = `mkdir -p packed/a copy/a special/a special/b marked/a "$moved/$(for i in $(seq 13); do printf %s/ $long; done)"
		echo data >packed/a/image; truncate -s 17G packed/a/image; ln packed/a/image copy/a/image
		mkfifo special/a/fifo; ln special/a/fifo special/b/fifo; ln -s target special/a/link; ln -P special/a/link special/b/link
		echo text >marked/a/file; echo text >kept`
)

var (
	// livePaths has the paths that a pod replaces. Each group lies in its own directory.
	livePaths = [][]string{
		{"packed", "packed/a"},
		{"copy", "copy/a"},
		{"deep", "deep/a", "$moved"},
		{"special/a", "special/a/fifo", "special/a/link"},
		{"special/b", "special/b/fifo", "special/b/link"},
		{"marked/a", "marked/a/file"},
	}
	// replacements has the commands that create $p, and those that check it.
	replacements = map[string]struct{ create, check string }{
		"nothing":   {create: `true`, check: `true`},
		"file":      {create: `echo "$p" >"$p"`, check: `[ ! -L "$p" ] && [ -f "$p" ] && [ "$(cat "$p")" = "$p" ]`},
		"directory": {create: `mkdir "$p"; touch "$p/new"`, check: `[ ! -L "$p" ] && [ -f "$p/new" ]`},
		"link":      {create: `ln -s "../$p" "$p"`, check: `[ "$(readlink "$p")" = "../$p" ]`},
		"FIFO":      {create: `mkfifo "$p"`, check: `[ -p "$p" ]`},
	}
)

// A pod changes its files between the scan and restic. The restored volume must have what the pod has created, and all that
// it has not touched.
func TestProperty_SavedLiveCopyCanBeRestored(t *testing.T) {
	f, dirs := newFixture(t), t.TempDir()
	if err := unix.Setxattr(dirs, "user.probe", nil, 0); err != nil {
		prerequisite.Missing(t, "extended attributes in %s: %v", dirs, err)
	}
	property.Check(t, 5, func(rt *rapid.T) {
		run := func(dir, script string) {
			cmd := exec.Command("sh", "-ec", liveNames+"\n"+script)
			cmd.Dir = dir
			if out, err := cmd.CombinedOutput(); err != nil {
				rt.Fatalf("%s: %v: %s", script, err, out)
			}
		}
		source, target := t.TempDir(), t.TempDir()
		run(source, liveTree)
		must(t, unix.Setxattr(source+"/marked/a/file", "user.\xff", []byte("value"), 0))

		changes := []string{"set -e", liveNames}
		checks := []string{`[ "$(cat kept)" = text ]`, `[ -z "$(find . -name '.tripod-*')" ]`}
		for _, paths := range livePaths {
			path := rapid.SampledFrom(append([]string{""}, paths...)).Draw(rt, "replaced path")
			if path == "" {
				checks = append(checks, checkOfUntouched(paths[0]))
				continue
			}
			replacement := replacements[rapid.SampledFrom(slices.Sorted(maps.Keys(replacements))).Draw(rt, "replacement")]
			changes = append(changes, fmt.Sprintf(`p=%s; rm -r "$p"; %s`, path, replacement.create))
			checks = append(checks, fmt.Sprintf("p=%s; %s", path, replacement.check))
		}
		changing := f.wrapped(t, strings.Join(append(changes, `exec "$restic" "$@"`), "\n"))
		data, _, err := changing.BackupVolume(t.Context(), source, restic.VolumeOptions{Live: true})
		if err != nil {
			rt.Fatalf("the backup failed: %v", err)
		}
		if err := f.RestoreVolume(t.Context(), data.Snapshot, target); err != nil {
			rt.Fatalf("the restore failed: %v", err)
		}
		if err := f.CompareVolume(t.Context(), data.Snapshot, target, true); err != nil {
			rt.Fatalf("the comparison failed: %v", err)
		}
		for _, check := range checks {
			run(target, check)
		}
		must(t, os.RemoveAll(source))
		must(t, os.RemoveAll(target))
	})
}

func checkOfUntouched(dir string) string {
	switch dir {
	case "packed", "copy":
		return fmt.Sprintf(`p=%s/a/image; [ "$(head -c 4 $p)" = data ] && [ "$(stat -c %%s $p)" = $((17 << 30)) ]`, dir)
	case "deep":
		return `[ "$(find "$moved" -type d | wc -l)" = 14 ]`
	case "marked/a":
		return `[ "$(cat marked/a/file)" = text ]`
	default:
		return fmt.Sprintf(`[ -p %[1]s/fifo ] && [ "$(readlink %[1]s/link)" = target ]`, dir)
	}
}
