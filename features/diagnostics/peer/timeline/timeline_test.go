package timeline

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func messages(entries []Entry) []string {
	var out []string
	for _, e := range entries {
		out = append(out, e.Message)
	}
	return out
}

func wantMessages(t *testing.T, entries []Entry, want ...string) {
	t.Helper()
	if got := messages(entries); !slices.Equal(got, want) {
		t.Errorf("got messages %q, want %q", got, want)
	}
}

func TestRead_Version1WithTornLine(t *testing.T) {
	dir := t.TempDir()
	check(t, os.MkdirAll(dir+"/timeline/v1", 0o700))
	check(t, os.WriteFile(dir+"/timeline/v1/samples.jsonl", []byte(`{"time":1,"api":2.5,"fsync":3,"memory":4}`+"\n"), 0o600))
	stored := `{"time":"2001-02-03T04:05:06Z","kind":"oom","warning":true,"object":"o","message":"old","user":"u","key":"k","later":1}`
	check(t, os.WriteFile(dir+"/timeline/v1/oom.jsonl", []byte(stored+"\n{\"time\":\"20\x00\x00"), 0o600))
	check(t, Append(dir, KindOOM, "", "new"))

	h := Read(dir)
	wantMessages(t, h.Entries, "old", "new")
	want := Entry{Time: time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC), Kind: KindOOM, Warning: true, Object: "o", Message: "old", User: "u", Key: "k"}
	if h.Entries[0] != want || !slices.Equal(h.Samples, []Sample{{1, 2.5, 3, 4}}) || len(h.Problems) != 1 {
		t.Errorf("got %+v, want %+v, one sample and one problem", h, want)
	}
}

func TestAppend_FloodIsBoundedAndKeepsOtherKinds(t *testing.T) {
	dir := t.TempDir()
	check(t, Append(dir, KindElection, "", "elected"))
	for i := range 3000 {
		check(t, Append(dir, KindChange, strings.Repeat("x", 1000), fmt.Sprint(i)))
	}
	files, err := os.ReadDir(filepath.Join(dir, FormatDir))
	check(t, err)
	for _, file := range files {
		info, err := file.Info()
		check(t, err)
		if len(files) != 3 || info.Size() > maxEntryFileBytes || info.Mode().Perm() != 0o600 {
			t.Errorf("%s, one of %d files: got %d bytes with mode %v, want 3 private files within the limit", file.Name(), len(files), info.Size(), info.Mode())
		}
	}
	got := messages(Merge(map[string][]Entry{"a": Read(dir).Entries}))
	if got[0] != "2999" || got[len(got)-1] != "elected" || len(got) < 400 || len(got) > 512 {
		t.Errorf("got %d entries from %q to %q, want 512 KiB of the newest changes, and the election", len(got), got[0], got[len(got)-1])
	}
}

func TestAppend_AsRootKeepsTheOwner(t *testing.T) {
	prerequisite.Root(t)
	dir := t.TempDir()
	check(t, os.Chown(dir, 123, 123))
	check(t, Append(dir, KindPower, "", "off"))
	for _, path := range []string{Dir, FormatDir, entryFile(KindPower).path} {
		var stat syscall.Stat_t
		check(t, syscall.Stat(filepath.Join(dir, path), &stat))
		if stat.Uid != 123 {
			t.Errorf("%s: got owner %d, want 123", path, stat.Uid)
		}
	}
}

func TestAppend_RefusesLinkOutOfStateDirectory(t *testing.T) {
	dir := t.TempDir()
	check(t, os.Symlink(t.TempDir(), filepath.Join(dir, Dir)))
	if err := Append(dir, KindPower, "", "off"); err == nil {
		t.Error("got no error, want a refusal")
	}
}

func TestRecorder_BusyUserIsCountedAndHidesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := NewRecorder(dir, slog.New(slog.DiscardHandler))
		for range burstEntries + 5000 {
			r.Add(Entry{Kind: KindChange, User: "script"})
		}
		r.Add(Entry{Kind: KindChange, User: "admin", Message: "Deleted"})
		r.Add(Entry{Kind: KindChange, User: "script", RateGroup: "other", Message: "Created"})
		r.Close()
		wantMessages(t, Read(dir).Entries[burstEntries:], "Deleted", "Created", "Further entries of this kind were counted but not recorded: 5000")
	})
}

func TestRecorder_FullDiskLosesNothing(t *testing.T) {
	prerequisite.Root(t)
	dir := t.TempDir()
	check(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8k"))
	t.Cleanup(func() { check(t, syscall.Unmount(dir, 0)) })
	check(t, os.WriteFile(dir+"/filler", []byte("x"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		r := NewRecorder(dir, slog.New(slog.DiscardHandler))
		defer r.Close()
		r.Add(slices.Repeat([]Entry{{Kind: KindNode, Message: strings.Repeat("x", 1000)}}, 5)...)
		synctest.Wait()
		if h := r.History(); len(h.Entries) != 5 || len(h.Problems) != 1 || !strings.Contains(h.Problems[0], "no space") {
			t.Errorf("on the full disk: got %d entries and problems %q, want 5 and ENOSPC", len(h.Entries), h.Problems)
		}
		check(t, os.Remove(dir+"/filler"))
		time.Sleep(2 * summaryInterval)
		if stored, problems := Read(dir).Entries, r.History().Problems; len(stored) != 5 || problems != nil {
			t.Errorf("with free space: got %d stored entries and problems %q, want 5 and none", len(stored), problems)
		}
	})
}

func TestMerge_KeepsEachOccurrenceOnce(t *testing.T) {
	at := func(seconds int64, kind Kind, key, message string) Entry {
		return Entry{Time: time.Unix(seconds, 0), Kind: kind, Key: key, Message: message, Warning: message == "raised"}
	}
	merged := Merge(map[string][]Entry{
		"a": {at(1, KindOOM, "k", "oom"), at(2, KindChange, "", "patch"), at(2, KindChange, "", "patch"),
			at(10, KindHealth, "k", "raised"), at(30, KindHealth, "k", "cleared"), at(50, KindHealth, "k", "raised")},
		"b": {at(7200, KindOOM, "k", "oom with a wrong clock"), at(3, KindChange, "", "patch"), at(32, KindHealth, "k", "raised"), at(35, KindHealth, "k", "cleared")},
	})
	wantMessages(t, merged, "raised", "cleared", "raised", "patch", "patch", "oom")
}

func TestTruncate_LeavesNoPartOfAWord(t *testing.T) {
	if got, want := Truncate("token "+strings.Repeat("é", 600)), "token [truncated]"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
