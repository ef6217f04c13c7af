package restic_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func (f fixture) openFiles(t *testing.T, source string) *restic.Files {
	data, _, err := f.BackupVolume(t.Context(), source, restic.VolumeOptions{})
	must(t, err)
	files, err := f.OpenFiles(t.Context(), data.Snapshot)
	must(t, err)
	return files
}

func listFiles(t *testing.T, files *restic.Files, dir string) (lines []string) {
	must(t, files.List(t.Context(), dir, func(f sitebackup.File) error {
		lines = append(lines, fmt.Sprintf("%s %s %d", f.ExactName(), f.Type, f.Bytes))
		return nil
	}))
	slices.Sort(lines)
	return lines
}

func TestProperty_SavedFileCanBeListedAndFetched(t *testing.T) {
	f := newFixture(t)
	pieces := rapid.SampledFrom([]string{"\xff", "\n", "*", `\`, `"`, ":", "-", "[a]", " ", "é", "\x1b", "a.."})
	names := rapid.Map(rapid.SliceOfN(pieces, 1, 6), func(p []string) string { return strings.Join(p, "") })
	property.Check(t, 2, func(r *rapid.T) {
		source, dir := t.TempDir(), path.Join(rapid.SliceOfN(names, 0, 2).Draw(r, "directory")...)
		contents := rapid.MapOfN(names, rapid.SliceOfN(rapid.Byte(), 0, 50), 1, 20).Draw(r, "files")
		must(t, os.MkdirAll(filepath.Join(source, dir), 0o700))
		var want []string
		for name, content := range contents {
			must(t, os.WriteFile(filepath.Join(source, dir, name), content, 0o600))
			want = append(want, fmt.Sprintf("%s file %d", name, len(content)))
		}
		slices.Sort(want)
		files := f.openFiles(t, source)
		if got := listFiles(t, files, dir); !slices.Equal(got, want) {
			r.Fatalf("got %q, want %q", got, want)
		}
		name := rapid.SampledFrom(slices.Sorted(maps.Keys(contents))).Draw(r, "fetched")
		var got bytes.Buffer
		if err := files.Dump(t.Context(), path.Join(dir, name), &got); err != nil || !bytes.Equal(got.Bytes(), contents[name]) {
			r.Fatalf("got %q and %v, want %q", got.Bytes(), err, contents[name])
		}
	})
}

func TestFiles_FetchesOnlyRegularFilesAndFollowsNoLink(t *testing.T) {
	f, source := newFixture(t), t.TempDir()
	if got := listFiles(t, f.openFiles(t, source), "/"); len(got) > 0 {
		t.Errorf("got %q in an empty volume, want nothing", got)
	}
	shell(t, source, "mkdir dir; echo text >dir/file; ln -s dir inside; mkfifo fifo")
	files := f.openFiles(t, source)
	for name, want := range map[string]string{
		"dir": "is a directory", "inside": `symbolic link to "dir"`, "fifo": "type fifo",
		"inside/file": "has no", "dir/absent": "has no", "absent/file": "has no", "line\nbreak/file": "has no",
	} {
		if err := files.Dump(t.Context(), name, io.Discard); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want an error with %q", name, err, want)
		}
	}
}

func TestFiles_ShowsTheSupplementInItsPlaces(t *testing.T) {
	f, source := newFixture(t), t.TempDir()
	long := strings.Repeat("0", 250)
	deep := strings.Repeat(long+"/", 15)
	shell(t, source, "mkdir -p "+deep+" images; echo deep >"+deep+`file; cd images
		echo first >large; truncate -s 17G large
		truncate -s 20M small; echo second >>small; truncate -s 30M small; ln small ../link`)
	files := f.openFiles(t, source)
	for dir, want := range map[string][]string{
		"/":      {long + " dir 0", "images dir 0", "link file 31457280"},
		"images": {"large file 18253611008", "small file 31457280"},
		deep:     {"file file 5"},
	} {
		if got := listFiles(t, files, dir); !slices.Equal(got, want) {
			t.Errorf("%.20s: got %q, want %q", dir, got, want)
		}
	}
	for _, name := range []string{"link", deep + "file"} {
		got := crc32.NewIEEE()
		must(t, files.Dump(t.Context(), name, got))
		want, err := os.ReadFile(filepath.Join(source, name))
		must(t, err)
		if got.Sum32() != crc32.ChecksumIEEE(want) {
			t.Errorf("%.20s: got other contents than were saved", name)
		}
	}
}
