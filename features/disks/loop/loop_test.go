package loop

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func createFile(t *testing.T, path string, size int64) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}
	return f
}

func acceptAny(*Device) error { return nil }

func attach(t *testing.T, f *os.File) *Device {
	t.Helper()
	d, err := Attach(t.Context(), f, acceptAny)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func size(t *testing.T, d *Device) int64 {
	t.Helper()
	n, err := d.Seek(0, 2)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// waitDetached waits for the kernel to detach the file, which happens asynchronously after the last close.
func waitDetached(t *testing.T, f *os.File) {
	t.Helper()
	for t.Context().Err() == nil {
		d, err := Find(f)
		if err != nil {
			t.Fatal(err)
		}
		if d == nil {
			return
		}
		d.Close()
	}
}

func TestAttach_ConcurrentCallsShareDevice(t *testing.T) {
	prerequisite.LoopDevices(t)
	f := createFile(t, filepath.Join(t.TempDir(), "a"), 4<<20)
	names := make([]string, 16)
	var wg sync.WaitGroup
	first := attach(t, f)
	for i := range names {
		wg.Go(func() {
			own, err := os.OpenFile(f.Name(), os.O_RDWR, 0)
			if err != nil {
				t.Error(err)
				return
			}
			defer own.Close()
			d, err := Attach(t.Context(), own, acceptAny)
			if err != nil {
				t.Error(err)
				return
			}
			names[i] = d.Name()
			d.Close()
		})
	}
	wg.Wait()
	for _, n := range names {
		if n != first.Name() {
			t.Errorf("got devices %s and %s, want one device for the file", first.Name(), n)
		}
	}
	first.Close()
	waitDetached(t, f)
}

// Files with the same path occur when fleet hosts share a kernel, and when a host's disk was moved.
func TestAttach_DistinguishesFilesWithSameName(t *testing.T) {
	prerequisite.LoopDevices(t)
	newPath := func() string {
		dir := filepath.Join(t.TempDir(), "namesake") // not v/disk, which concurrent tests of other packages attach
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, "disk")
	}
	a, b := createFile(t, newPath(), 1<<20), createFile(t, newPath(), 2<<20)
	da, db := attach(t, a), attach(t, b)
	defer da.Close()
	defer db.Close()
	if da.Name() == db.Name() || size(t, da) != 1<<20 || size(t, db) != 2<<20 {
		t.Fatalf("got %s of %d bytes and %s of %d, want separate devices of 1 and 2 MiB", da.Name(), size(t, da), db.Name(), size(t, db))
	}
	both, err := FindByPathSuffix(a)
	if err != nil || len(both) != 2 {
		t.Fatalf("got %d devices, %v, want 2", len(both), err)
	}
	for _, d := range both {
		d.Close()
	}
	// The device stays attached to the inode of a deleted file.
	if err := os.Remove(a.Name()); err != nil {
		t.Fatal(err)
	}
	again := createFile(t, a.Name(), 1<<20)
	if d, err := Find(again); d != nil || err != nil {
		t.Fatalf("recreated file: got device %v, %v, want none", d, err)
	}
	if both, err := FindByPathSuffix(again); err != nil || len(both) != 2 {
		t.Fatalf("got %d devices, %v, want 2", len(both), err)
	} else {
		both[0].Close()
		both[1].Close()
	}
}

func TestHold_KeepsDeviceAttached(t *testing.T) {
	prerequisite.LoopDevices(t)
	f := createFile(t, filepath.Join(t.TempDir(), "kept"), 1<<20)
	d := attach(t, f)
	if err := d.Hold(true); err != nil {
		t.Fatal(err)
	}
	d.Close()
	again, err := Find(f)
	if err != nil || again == nil {
		t.Fatalf("got no device (error %v), want the held device to stay attached", err)
	}
	if err := again.Hold(false); err != nil {
		t.Fatal(err)
	}
	again.Close()
	waitDetached(t, f)
}

func TestGrow_MatchesFileSize(t *testing.T) {
	prerequisite.LoopDevices(t)
	f := createFile(t, filepath.Join(t.TempDir(), "grows"), 1<<20)
	d := attach(t, f)
	defer d.Close()
	if err := f.Truncate(3 << 20); err != nil {
		t.Fatal(err)
	}
	if err := d.Grow(); err != nil {
		t.Fatal(err)
	}
	if n := size(t, d); n != 3<<20 {
		t.Fatalf("got %d bytes, want 3 MiB", n)
	}
	if _, err := d.WriteAt(bytes.Repeat([]byte{7}, 4096), 3<<20-4096); err != nil {
		t.Fatal(err)
	}
	if err := d.Sync(); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 1)
	if _, err := f.ReadAt(got, 3<<20-1); err != nil || got[0] != 7 {
		t.Fatalf("last byte of the file: got %v, %v, want 7", got, err)
	}
}
