package pools

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func openPools(state string, specs ...Spec) map[string]disks.Backend {
	return Open(Config{Pools: specs, StateDir: state, Spare: func(int64) int64 { return 1 << 30 }, Log: slog.New(slog.DiscardHandler)})
}

func TestOpen_DetectsWrongDisk(t *testing.T) {
	prerequisite.LoopDevices(t)
	state, data := t.TempDir(), filepath.Join(t.TempDir(), "data")
	spec := Spec{Name: "fast", Directory: data}
	poolMessage := func() string { return openPools(state, spec)["fast"].Pool(t.Context()).Message }
	if m := poolMessage(); !strings.Contains(m, "mount its disk, or make the directory") {
		t.Fatal(m)
	}
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	if m := poolMessage(); m != "" {
		t.Fatal(m)
	}
	if err := errors.Join(os.Rename(data, data+".off"), os.Mkdir(data, 0o700)); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if m := poolMessage(); !strings.Contains(m, "no longer contains the pool") || !strings.Contains(m, Record) {
			t.Fatal(m)
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.RemoveAll(data))
	if m := poolMessage(); !strings.Contains(m, "is missing: mount its disk") || strings.Contains(m, "make the directory") {
		t.Fatal(m) // creating an empty directory would not restore the pool
	}
	must(os.Mkdir(data, 0o700))
	// Initialize a different pool, with its own ID, in the directory.
	if m := openPools(t.TempDir(), spec)["fast"].Pool(t.Context()).Message; m != "" {
		t.Fatal(m)
	}
	if m := poolMessage(); !strings.Contains(m, "another pool") {
		t.Fatal(m)
	}
	if err := errors.Join(os.RemoveAll(data), os.Rename(data+".off", data)); err != nil {
		t.Fatal(err)
	}
	if m := poolMessage(); m != "" {
		t.Fatal(m)
	}
}

func TestOpen_StateDirectoryMoved(t *testing.T) {
	prerequisite.LoopDevices(t)
	state := filepath.Join(t.TempDir(), "noded")
	if err := os.Mkdir(state, 0o700); err != nil {
		t.Fatal(err)
	}
	spec := Spec{Name: disks.DefaultPool}
	if _, err := openPools(state, spec)[disks.DefaultPool].Create(t.Context(), disks.VolumeSpec{Name: "v"}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Rename(state, state+".new"), os.Symlink(state+".new", state)); err != nil {
		t.Fatal(err)
	}
	b := openPools(state, spec)[disks.DefaultPool]
	if p := b.Pool(t.Context()); p.Volumes != 1 || p.Message != "" {
		t.Fatalf("got %+v, want a healthy pool with one volume", p)
	}
	if err := b.Delete(t.Context(), "v"); err != nil {
		t.Fatal(err)
	}
}
