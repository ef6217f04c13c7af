package lvm

import (
	"errors"
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// replaceFirstByte checks the first byte of a device, overwrites it and closes the device.
func replaceFirstByte(t *testing.T, d disks.Device, want, next byte) {
	t.Helper()
	got := make([]byte, 1)
	if _, err := d.ReadAt(got, 0); err != nil || got[0] != want {
		t.Errorf("%s: got %d, %v, want %d", d.Name(), got[0], err, want)
	}
	f := must[*os.File](t)(os.OpenFile(d.Name(), os.O_WRONLY|os.O_SYNC, 0))
	_, err := f.Write([]byte{next})
	noError(t, errors.Join(err, f.Close(), d.Close()))
}

func TestGroup_BackupSnapshotIsTemporary(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		ctx, opened := t.Context(), must[disks.Device](t)
		for name, p := range map[string]*Pool{"a": thick, "b": thin} {
			must[disks.Volume](t)(p.Create(ctx, disks.VolumeSpec{Name: name, Size: 8 * mib}))
			free := p.Pool(ctx).Free
			for i, crash := range []bool{false, true} {
				source, err := p.LockSource(ctx, name)
				noError(t, err)
				c, _, err := source.Reserve(ctx)
				noError(t, err)
				noError(t, c.Take(ctx))
				source.Unlock()
				replaceFirstByte(t, opened(p.Open(ctx, name)), byte(i), byte(i+1))
				replaceFirstByte(t, &device{must[*os.File](t)(c.Open(ctx))}, byte(i), 9)
				if got, err := p.Snapshots(); len(got) != 0 || err != nil {
					t.Errorf("got the snapshots %v, %v, want none", got, err)
				}
				if crash {
					c.(*backupSnapshot).unlock()
					noError(t, p.Keep(ctx))
				} else {
					noError(t, c.Remove(ctx))
				}
				if got := p.Pool(ctx).Free; got != free {
					t.Errorf("pool %s, crash=%v: got %d bytes free, want %d", p.cfg.Name, crash, got, free)
				}
			}
		}
	})
}

func TestGroup_FillStartsOverAndCompletesOnce(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		ctx, opened := t.Context(), must[disks.Device](t)
		for name, p := range map[string]*Pool{"a": thick, "b": thin} {
			must[disks.Volume](t)(p.Create(ctx, disks.VolumeSpec{Name: name, Size: 8 * mib}))
			for range 2 {
				_, d, err := p.BeginFill(ctx, name, 0)
				replaceFirstByte(t, opened(d, err), 0, 1)
				if _, err := p.Open(ctx, name); disks.CodeOf(err) != disks.FailedPrecondition {
					t.Errorf("open an unfinished volume: got %v, want a refusal", err)
				}
			}
			noError(t, p.FinishFill(ctx, name))
			if _, d, err := p.BeginFill(ctx, name, 0); d != nil || err != nil {
				t.Errorf("fill again: got %v, %v, want nothing to do", d, err)
			}
			if err := p.DeleteUntouched(ctx, name); disks.CodeOf(err) != disks.AlreadyExists {
				t.Errorf("delete a restored volume as untouched: got %v, want a refusal", err)
			}
			replaceFirstByte(t, opened(p.Open(ctx, name)), 1, 2)

			must[disks.Volume](t)(p.Create(ctx, disks.VolumeSpec{Name: name + "-used", Size: 8 * mib}))
			replaceFirstByte(t, opened(p.Open(ctx, name+"-used")), 0, 1)
			if _, _, err := p.BeginFill(ctx, name+"-used", 0); disks.CodeOf(err) != disks.AlreadyExists {
				t.Errorf("fill a used volume: got %v, want a refusal", err)
			}
		}
	})
}
