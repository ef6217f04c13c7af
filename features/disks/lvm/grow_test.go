package lvm

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestVolumeGroup_GrownRawVolumeHasNoOldData(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, _ *Pool) {
		checkGrowthIsZeroed(t, thick, thick)
	})
}

func TestVolumeGroup_GrownRawVolumeAfterSwitchToThin(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		checkGrowthIsZeroed(t, thick, thin)
	})
}

func TestVolumeGroup_GrownRawVolumeOpensDuringZeroing(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, p, _ *Pool) {
		createVolume(t, p, disks.VolumeSpec{Name: "a", Size: 4 * mib})
		openFile, openErr := p.openDeviceFile, errors.New("the expansion zeroed nothing")
		p.openDeviceFile = func(path string) (*os.File, error) {
			if strings.HasSuffix(path, scratchSuffix) {
				var d disks.Device
				if d, openErr = p.Open(t.Context(), "a"); openErr == nil {
					d.Close()
				}
			}
			return openFile(path)
		}
		growVolume(t, p, "a", 8*mib)
		if openErr != nil {
			t.Errorf("open during the expansion: %v", openErr)
		}
	})
}

func growVolume(t *testing.T, p *Pool, name string, size int64) {
	t.Helper()
	poll.Until(t, 5*time.Minute, "the expansion finishes", func() bool {
		v, err := p.Grow(t.Context(), name, size, 0)
		return disks.CodeOf(err) != disks.Aborted && must[disks.Volume](t)(v, err).Size == size
	})
}

// checkGrowthIsZeroed creates volumes in p, deletes some, and has the pool later expand one into their space.
func checkGrowthIsZeroed(t *testing.T, p, later *Pool) {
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
	growVolume(t, later, "a", size+free) // All free space, which is in two ranges.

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
