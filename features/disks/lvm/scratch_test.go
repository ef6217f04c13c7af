package lvm

import (
	"context"
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
)

func TestScratchInGroup_DisplacesNothing(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		thick.ShareGroup("thin")
		thin.ShareGroup("")
		for _, p := range []*Pool{thick, thin} {
			testScratch(t, p)
		}
	})
}

func testScratch(t *testing.T, p *Pool) {
	ctx, check := t.Context(), func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	deleted := createVolume(t, p, disks.VolumeSpec{Name: p.cfg.Name + "-deleted", Size: 16 * mib})
	check(must[disks.Device](t)(p.Open(ctx, deleted.Name)).Close())
	check(p.MoveToTrash(ctx, disks.Handle(p.cfg.Name, deleted.Name), disks.Binding{}))
	free := p.Pool(ctx).Free - deleted.Size
	if err := p.WithScratch(ctx, backuppool.ScratchSpec{Size: free/2 + 4*mib}, nil); disks.CodeOf(err) != disks.ResourceExhausted {
		t.Fatalf("more than half of the free space: got %v, want a refusal", err)
	}

	crashed := logicalVolume{name: p.scratchName(), thin: p.cfg.Thin != ""}
	_, _, err := p.allocateScratch(ctx, &crashed, 16*mib)
	check(err)
	p.scratch = backuppool.ScratchSlot{}
	check(p.Keep(ctx))
	if got := p.Pool(ctx).Free - deleted.Size; got != free {
		t.Fatalf("after a crash: got %d free bytes, want %d", got, free)
	}

	created := make(chan error, 1)
	err = p.WithScratch(ctx, backuppool.ScratchSpec{Size: 16 * mib}, func(scratchCtx context.Context, _ disks.Device) error {
		check(p.Keep(ctx))
		if volumes, snapshots := must[[]disks.Volume](t)(p.Volumes()), must[[]disks.Snapshot](t)(p.Snapshots()); len(volumes)+len(snapshots) > 0 {
			t.Errorf("got the volumes %v and the snapshots %v, want none", volumes, snapshots)
		}
		go func() {
			_, err := p.Create(ctx, disks.VolumeSpec{Name: p.cfg.Name + "-new", Size: free})
			created <- err
		}()
		<-scratchCtx.Done()
		return context.Cause(scratchCtx)
	})
	check(<-created)
	if trash := must[[]disks.TrashedVolume](t)(p.Trashed(ctx)); !errors.Is(err, backuppool.ErrScratchEvicted) || len(trash) != 1 {
		t.Errorf("got %v and the trash %v, want an eviction and the deleted volume", err, trash)
	}
}
