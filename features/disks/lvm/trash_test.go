package lvm

import (
	"errors"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
)

func TestTrashInGroup_KeepsDataUntilItsSpaceIsNeeded(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		thick.ShareGroup("thin")
		thin.ShareGroup("")
		for _, p := range []*Pool{thick, thin} {
			testTrash(t, p)
		}
	})
}

func testTrash(t *testing.T, p *Pool) {
	ctx := t.Context()
	handle := func(name string) string { return disks.Handle(p.cfg.Name, p.cfg.Name+"-"+name) }
	binding := disks.Binding{PersistentVolume: "pv", Claim: "shop/data", StorageClass: "local", AccessModes: []string{"ReadWriteOnce"}, MountOptions: []string{"noatime"}}
	expectTrash := func(want ...string) {
		t.Helper()
		var got []string
		for _, v := range must[[]disks.TrashedVolume](t)(p.Trashed(ctx)) {
			if got = append(got, v.Handle); !reflect.DeepEqual(v.Binding, binding) {
				t.Errorf("%s: got %+v, want %+v", v.Handle, v.Binding, binding)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got the trash %v, want %v", got, want)
		}
	}
	free := p.Pool(ctx).Free
	for _, name := range []string{"old", "new"} {
		v := createVolume(t, p, disks.VolumeSpec{Name: disks.NameOf(handle(name)), Size: 16 * mib})
		d := must[disks.Device](t)(p.Open(ctx, v.Name))
		f := must[*os.File](t)(p.openDeviceFile(d.Name()))
		_, err := f.WriteString(name)
		if err := errors.Join(err, f.Close(), d.Close(), p.MoveToTrash(ctx, handle(name), binding), p.MoveToTrash(ctx, handle(name), binding)); err != nil {
			t.Fatal(err)
		}
	}
	expectTrash(handle("old"), handle("new"))
	if got := p.Pool(ctx); got.Free != free || got.Volumes != 0 {
		t.Errorf("got %d volumes and %d free bytes, want none and %d", got.Volumes, got.Free, free)
	}
	if _, err := p.Create(ctx, disks.VolumeSpec{Name: "huge", Size: free + 4*mib}); disks.CodeOf(err) != disks.ResourceExhausted {
		t.Errorf("got %v for a volume that exceeds the pool, want ResourceExhausted", err)
	}
	expectTrash(handle("old"), handle("new"))
	createVolume(t, p, disks.VolumeSpec{Name: p.cfg.Name + "-large", Size: free - 16*mib, FSType: "ext4"})
	expectTrash(handle("new"))
	if err := p.Undelete(ctx, handle("old")); disks.CodeOf(err) != disks.NotFound {
		t.Errorf("got %v for an erased volume, want NotFound", err)
	}
	if err := errors.Join(p.Undelete(ctx, handle("new")), p.Undelete(ctx, handle("new")), p.Erase(ctx, handle("new"))); err != nil {
		t.Fatal(err)
	}
	d := must[disks.Device](t)(p.Open(ctx, disks.NameOf(handle("new"))))
	got := make([]byte, 3)
	if _, err := d.ReadAt(got, 0); err != nil || string(got) != "new" {
		t.Errorf("got %q and %v, want the data from before the deletion", got, err)
	}
	if err := errors.Join(d.Close(), p.MoveToTrash(ctx, handle("new"), binding)); err != nil {
		t.Fatal(err)
	}
	expectTrash(handle("new"))
	if err := p.Erase(ctx, handle("new")); err != nil {
		t.Fatal(err)
	}
	expectTrash()
}
