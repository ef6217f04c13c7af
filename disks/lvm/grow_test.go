package lvm

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/internal/poll"
)

func TestVolumeGroup_GrownRawVolumeHasNoOldData(t *testing.T) {
	p, _ := newPools(t)
	const size = 4 * mib
	for _, name := range []string{"a", "b", "c", "d"} {
		createVolume(t, p, disks.VolumeSpec{Name: name, Size: size})
		d := must[*device](t)(p.openDevice(t.Context(), volumePrefix+name))
		must[int](t)(d.Write(bytes.Repeat([]byte(name), size)))
		d.Close()
	}
	filler := fmt.Sprint(p.Pool(t.Context()).Free, "b")
	must[string](t)(p.runLVM(t.Context(), "lvcreate", "-y", "-n", "filler", "-L", filler, p.cfg.Group))
	for _, name := range []string{"b", "d"} {
		if err := p.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	free := p.Pool(t.Context()).Free
	poll.Until(t, 5*time.Minute, "the expansion finishes", func() bool {
		v, err := p.Grow(t.Context(), "a", size+free, 0) // All free space, which is in two ranges.
		return disks.CodeOf(err) != disks.Aborted && must[disks.Volume](t)(v, err).Size == size+free
	})

	d := must[disks.Device](t)(p.Open(t.Context(), "a"))
	defer d.Close()
	got, want := make([]byte, size), bytes.Repeat([]byte("a"), size)
	for at := int64(0); at < size+free; at += size {
		if must[int](t)(d.ReadAt(got, at)); !bytes.Equal(got, want) {
			t.Errorf("extent at %d MiB: got data that ends in %q, want only %q", at/mib, got[size-1], want[0])
		}
		clear(want)
	}
	if after := p.Pool(t.Context()); after.Volumes != 2 || after.Free != 0 {
		t.Errorf("got %d volumes and %d free bytes, want 2 and 0", after.Volumes, after.Free)
	}
}
