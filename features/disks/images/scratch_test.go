package images

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func newScratchTestPool(dir string) *Pool {
	return New(Config{
		Name: "p", Dir: dir, MakeDir: true, Log: slog.New(slog.DiscardHandler), Known: func(string) error { return nil }, Spare: func(int64) int64 { return 8 * mib },
	})
}

// A scratch volume takes nothing from the trash, and whatever fits without it also fits beside it.
func TestProperty_ScratchVolumeDisplacesNothing(t *testing.T) {
	disk := disktest.Disk(t, "ext4", 128*mib)
	property.Check(t, 12, func(t *rapid.T) {
		m := &trashModel{T: t, pool: newScratchTestPool(filepath.Join(disk, "pool"))}
		p, ctx := m.pool, t.Context()
		defer func() { m.must(os.RemoveAll(p.cfg.Dir)) }()
		deleted := rapid.IntRange(0, 3).Draw(t, "deleted volumes")
		for i := range deleted {
			name := fmt.Sprint("v", i)
			_, err := p.Create(ctx, disks.VolumeSpec{Name: name, Size: 20 * mib})
			m.must(err)
			m.must(os.WriteFile(p.path("volumes", name, "disk"), make([]byte, 20*mib), 0))
			m.must(p.MoveToTrash(ctx, disks.Handle("p", name), disks.Binding{Claim: "shop/" + name}))
		}
		free, size := p.Pool(ctx).Free, rapid.Int64Range(4, 60).Draw(t, "MiB")*mib
		before, err := p.computeSpace()
		m.must(err)
		needs := map[string]func() error{
			"a volume": func() error {
				_, err := p.Create(ctx, disks.VolumeSpec{Name: "new", Size: before.free - mib})
				return err
			},
			"the host": func() error { return newScratchTestPool(p.cfg.Dir).FreeTrash(before.diskAvailable - mib) },
		}
		need, neededErr := needs[rapid.SampledFrom([]string{"a volume", "the host"}).Draw(t, "need")], make(chan error, 1)
		err = p.WithScratch(ctx, backuppool.ScratchSpec{Size: size}, func(scratchCtx context.Context, _ disks.Device) error {
			if got := p.Pool(ctx); got.Free < free-mib || got.Volumes != 0 {
				return fmt.Errorf("got %+v beside the scratch volume, want no volumes and %d free bytes", got, free)
			}
			go func() { neededErr <- need() }()
			<-scratchCtx.Done()
			return context.Cause(scratchCtx)
		})
		if errors.Is(err, backuppool.ErrScratchEvicted) && size <= before.free/2+mib {
			m.must(<-neededErr)
		} else if disks.CodeOf(err) != disks.ResourceExhausted || size < before.free/2-mib {
			t.Fatalf("%d of %d free bytes: got %v, want an eviction, or a refusal of more than half", size, before.free, err)
		}
		if left, _ := filepath.Glob(p.path(".gone-*")); len(left) > 0 || len(m.trashed()) != deleted {
			t.Fatalf("got the leftovers %v and the trash %v, want none and %d volumes", left, m.trashed(), deleted)
		}
	})
}

func TestCreate_TakesTheSpaceOfACrashedScratchVolume(t *testing.T) {
	dir := disktest.Disk(t, "ext4", 64*mib)
	p := newScratchTestPool(dir)
	free := p.Pool(t.Context()).Free
	_, image, _, err := p.allocateScratch(t.Context(), 8*mib)
	if err != nil {
		t.Fatal(err)
	}
	image.Close()
	scratchSlots.Delete(dir)
	if _, err := p.Create(t.Context(), disks.VolumeSpec{Name: "new", Size: free - mib}); err != nil {
		t.Errorf("got %v, want the volume", err)
	}
}

func TestKeep_ErasesTheScratchVolumeOnlyAfterACrash(t *testing.T) {
	p := newScratchTestPool(disktest.Disk(t, "ext4", 64*mib))
	keepAndCount := func() (int, error) {
		err := p.Keep(t.Context())
		left, _ := filepath.Glob(p.path(scratchDirPrefix+"*", "disk"))
		return len(left), err
	}
	err := p.WithScratch(t.Context(), backuppool.ScratchSpec{Size: mib}, func(context.Context, disks.Device) error {
		if got, err := keepAndCount(); got != 1 || err != nil {
			t.Errorf("while it is used: got %d scratch volumes and %v, want 1", got, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	_, image, _, err := p.allocateScratch(t.Context(), mib) // A killed process neither erases it nor keeps its lock.
	if err != nil {
		t.Fatal(err)
	}
	image.Close()
	if got, err := keepAndCount(); got != 0 || err != nil {
		t.Errorf("after a crash: got %d scratch volumes and %v, want none", got, err)
	}
}
