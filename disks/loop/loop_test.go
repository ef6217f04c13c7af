package loop

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

func file(t *testing.T, path string, size int64) *os.File {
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

func any(*Device) error { return nil }

func attach(t *testing.T, f *os.File) *Device {
	t.Helper()
	d, err := Attach(t.Context(), f, any)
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

// gone waits for the kernel to take the file off its device, which it does behind the last close.
func gone(t *testing.T, f *os.File) {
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

func TestAFileHasOneDeviceWhoeverAsks(t *testing.T) {
	f := file(t, filepath.Join(t.TempDir(), "a"), 4<<20)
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
			d, err := Attach(t.Context(), own, any)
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
			t.Errorf("the file is on %s and on %s", first.Name(), n)
		}
	}
	first.Close()
	gone(t, f)
}

// Two hosts of a fleet have files of one path on one kernel; so has a host whose disk was moved.
func TestFilesOfOneNameAreToldApart(t *testing.T) {
	in := func() string {
		dir := filepath.Join(t.TempDir(), "namesake") // tests of other packages have devices of v/disk meanwhile
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, "disk")
	}
	a, b := file(t, in(), 1<<20), file(t, in(), 2<<20)
	da, db := attach(t, a), attach(t, b)
	defer da.Close()
	defer db.Close()
	if da.Name() == db.Name() || size(t, da) != 1<<20 || size(t, db) != 2<<20 {
		t.Fatalf("%s of %d bytes, %s of %d", da.Name(), size(t, da), db.Name(), size(t, db))
	}
	both, err := Namesakes(a)
	if err != nil || len(both) != 2 {
		t.Fatalf("%d of the name, %v", len(both), err)
	}
	for _, d := range both {
		d.Close()
	}
	// Under its own inode a deleted file is still the device's.
	if err := os.Remove(a.Name()); err != nil {
		t.Fatal(err)
	}
	again := file(t, a.Name(), 1<<20)
	if d, err := Find(again); d != nil || err != nil {
		t.Fatalf("a new file has the device of the deleted one: %v %v", d, err)
	}
	if both, err := Namesakes(again); err != nil || len(both) != 2 {
		t.Fatalf("%d of the name, %v", len(both), err)
	} else {
		both[0].Close()
		both[1].Close()
	}
}

func TestADeviceStaysOnlyWhenItIsKept(t *testing.T) {
	f := file(t, filepath.Join(t.TempDir(), "kept"), 1<<20)
	d := attach(t, f)
	if err := d.Hold(true); err != nil {
		t.Fatal(err)
	}
	d.Close()
	again, err := Find(f)
	if err != nil || again == nil {
		t.Fatalf("it did not stay: %v", err)
	}
	if err := again.Hold(false); err != nil {
		t.Fatal(err)
	}
	again.Close()
	gone(t, f)
}

func TestADeviceGrowsWithItsFile(t *testing.T) {
	f := file(t, filepath.Join(t.TempDir(), "grows"), 1<<20)
	d := attach(t, f)
	defer d.Close()
	if err := f.Truncate(3 << 20); err != nil {
		t.Fatal(err)
	}
	if err := d.Grow(); err != nil {
		t.Fatal(err)
	}
	if n := size(t, d); n != 3<<20 {
		t.Fatalf("%d bytes", n)
	}
	if _, err := d.WriteAt(bytes.Repeat([]byte{7}, 4096), 3<<20-4096); err != nil {
		t.Fatal(err)
	}
	if err := d.Sync(); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 1)
	if _, err := f.ReadAt(got, 3<<20-1); err != nil || got[0] != 7 {
		t.Fatalf("%v %v", got, err)
	}
}
