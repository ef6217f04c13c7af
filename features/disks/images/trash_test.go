package images

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// trashModel drives a pool of raw block volumes, and remembers what each must contain.
type trashModel struct {
	*rapid.T
	pool    *Pool
	content map[string][]byte
	live    []string
	deleted []string // oldest first
	created int
}

func (m *trashModel) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *trashModel) trashed() (names []string) {
	all, err := m.pool.Trashed(m.Context())
	m.must(err)
	for _, v := range all {
		names = append(names, disks.NameOf(v.Handle))
		if want := "shop/" + disks.NameOf(v.Handle); v.Claim != want {
			m.Fatalf("got the claim %q, want %q", v.Claim, want)
		}
	}
	return names
}

func (m *trashModel) writtenBytes(names []string) (sum int64) {
	for _, name := range names {
		sum += int64(len(m.content[name]) - bytes.Count(m.content[name], []byte{0}))
	}
	return sum
}

func (m *trashModel) create(*rapid.T) {
	name, size := fmt.Sprint("v", m.created), rapid.Int64Range(4, 40).Draw(m.T, "MiB")*mib
	m.created++
	free := m.pool.Pool(m.Context()).Free
	_, err := m.pool.Create(m.Context(), disks.VolumeSpec{Name: name, Size: size})
	left := m.trashed()
	erased := m.deleted[:len(m.deleted)-len(left)]
	if !slices.Equal(left, m.deleted[len(erased):]) {
		m.Fatalf("the trash has %v of %v, want the newest", left, m.deleted)
	}
	if fits := size <= free-mib; fits && err != nil || err != nil && (disks.CodeOf(err) != disks.ResourceExhausted || len(erased) > 0) {
		m.Fatalf("%d of %d free bytes: got %v and erased %v, want the volume or an unchanged trash", size, free, err, erased)
	}
	// The file system's own blocks make the free space inexact.
	if len(erased) > 0 && size <= free-m.writtenBytes(m.deleted[len(erased)-1:])-2*mib {
		m.Fatalf("%d of %d free bytes: erased %v of %v, although the last of them could have stayed", size, free, erased, m.deleted)
	}
	if m.deleted = left; err != nil {
		return
	}
	first := rapid.Int64Range(0, size/mib-1).Draw(m.T, "first written MiB") * mib
	data := bytes.Repeat([]byte{byte(m.created%255 + 1)}, int(rapid.Int64Range(1, (size-first)/mib).Draw(m.T, "written MiB")*mib))
	f, err := os.OpenFile(m.pool.path("volumes", name, "disk"), os.O_RDWR, 0)
	m.must(err)
	_, err = f.WriteAt(data, first)
	m.must(errors.Join(err, f.Close()))
	m.content[name] = make([]byte, size)
	copy(m.content[name][first:], data)
	m.live = append(m.live, name)
}

func (m *trashModel) delete(*rapid.T) {
	if len(m.live) == 0 {
		m.create(m.T)
		return
	}
	name := rapid.SampledFrom(m.live).Draw(m.T, "volume")
	before := m.pool.Pool(m.Context()).Free
	for range 2 { // The caller repeats a request whose response is lost.
		m.must(m.pool.MoveToTrash(m.Context(), disks.Handle("default", name), disks.Binding{Claim: "shop/" + name}))
	}
	m.live, m.deleted = slices.DeleteFunc(m.live, func(n string) bool { return n == name }), append(m.deleted, name)
	if gained, size := m.pool.Pool(m.Context()).Free-before, int64(len(m.content[name])); gained < size-mib {
		m.Fatalf("the deletion has freed %d bytes, want %d", gained, size)
	}
}

func (m *trashModel) undelete(*rapid.T) {
	name := fmt.Sprint("v", rapid.IntRange(0, m.created).Draw(m.T, "volume"))
	err := m.pool.Undelete(m.Context(), disks.Handle("default", name))
	switch isDeleted := slices.Contains(m.deleted, name); {
	case isDeleted && disks.CodeOf(err) == disks.ResourceExhausted:
		free := m.pool.Pool(m.Context()).Free - m.writtenBytes(m.deleted)
		if missing := int64(len(m.content[name])) - m.writtenBytes([]string{name}); missing <= free-2*mib {
			m.Fatalf("got %v, although %d bytes are free and %d are needed", err, free, missing)
		}
	case isDeleted:
		m.must(err)
		m.live, m.deleted = append(m.live, name), slices.DeleteFunc(m.deleted, func(n string) bool { return n == name })
	case slices.Contains(m.live, name):
		m.must(err)
	case disks.CodeOf(err) != disks.NotFound:
		m.Fatalf("got %v for an erased volume, want NotFound", err)
	}
}

func (m *trashModel) erase(*rapid.T) {
	name := fmt.Sprint("v", rapid.IntRange(0, m.created).Draw(m.T, "volume"))
	m.must(m.pool.Erase(m.Context(), disks.Handle("default", name)))
	m.deleted = slices.DeleteFunc(m.deleted, func(n string) bool { return n == name })
}

func (m *trashModel) check() {
	if got := m.trashed(); !slices.Equal(got, m.deleted) {
		m.Fatalf("the trash has %v, want %v", got, m.deleted)
	}
	for _, name := range m.live {
		var st unix.Stat_t
		m.must(unix.Stat(m.pool.path("volumes", name, "disk"), &st))
		if st.Blocks*512 < st.Size {
			m.Fatalf("%s has reserved %d of its %d bytes", name, st.Blocks*512, st.Size)
		}
	}
}

// A deleted volume comes back with its data until its space is needed. That space counts as free, and is taken oldest
// first, and no further than necessary.
func TestProperty_TrashKeepsDataUntilItsSpaceIsNeeded(t *testing.T) {
	for fs, size := range map[string]int64{"ext4": 96 * mib, "xfs": 320 * mib} {
		t.Run(fs, func(t *testing.T) {
			disk := disktest.Disk(t, fs, size)
			property.Check(t, 6, func(rt *rapid.T) {
				m := &trashModel{T: rt, pool: newPool(t, filepath.Join(disk, "pool")), content: map[string][]byte{}}
				m.pool.cfg.Spare = func(int64) int64 { return size - 90*mib }
				defer func() {
					m.must(os.RemoveAll(m.pool.cfg.Dir))
					syncDisk(t, disk)
				}()
				restart := func(*rapid.T) {
					m.pool = New(m.pool.cfg)
					m.must(m.pool.Keep(m.Context()))
				}
				steps := []func(*rapid.T){m.create, m.create, m.create, m.delete, m.delete, m.undelete, m.erase, restart}
				for range 24 {
					steps[rapid.IntRange(0, len(steps)-1).Draw(rt, "step")](rt)
					m.check()
				}
				for kind, names := range map[string][]string{"volumes": m.live, trashDir: m.deleted} {
					for _, name := range names {
						got, err := os.ReadFile(m.pool.path(kind, name, "disk"))
						if err != nil || !bytes.Equal(got, m.content[name]) {
							rt.Fatalf("%s/%s has other data than was written (%v)", kind, name, err)
						}
					}
				}
			})
		})
	}
}

func writeWholeVolume(t *testing.T, p *Pool, name string, size int64) {
	t.Helper()
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: name, Size: size}))
	f := must[*os.File](t)(os.OpenFile(p.path("volumes", name, "disk"), os.O_RDWR, 0))
	_, err := f.Write(bytes.Repeat([]byte{1}, int(size)))
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

func trashedNames(t *testing.T, p *Pool) (names []string) {
	t.Helper()
	for _, v := range must[[]disks.TrashedVolume](t)(p.Trashed(t.Context())) {
		names = append(names, disks.NameOf(v.Handle))
	}
	return names
}

func TestMoveToTrash_RefusesVolumeInUseAndSkipsEmptyOne(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "ext4", 128*mib))
	for _, name := range []string{"empty", "used"} {
		must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: name, Size: 16 * mib, FSType: "ext4"}))
	}
	_, unmount := mountVolume(t, p, "used")
	if err := p.MoveToTrash(t.Context(), "default/used", disks.Binding{}); disks.CodeOf(err) != disks.FailedPrecondition {
		t.Errorf("got %v for a mounted volume, want FailedPrecondition", err)
	}
	unmount()
	if err := errors.Join(p.MoveToTrash(t.Context(), "default/used", disks.Binding{}), p.MoveToTrash(t.Context(), "default/empty", disks.Binding{})); err != nil {
		t.Fatal(err)
	}
	if got, left := trashedNames(t, p), must[[]disks.Volume](t)(p.Volumes()); !slices.Equal(got, []string{"used"}) || len(left) > 0 {
		t.Errorf("got the trash %v and the volumes %v, want only the used volume in the trash", got, left)
	}
}

func TestTrash_GivesSpaceToOtherUsersOfAFullDisk(t *testing.T) {
	disk := disktest.Disk(t, "ext4", 128*mib)
	p := newPool(t, filepath.Join(disk, "pool"))
	for _, name := range []string{"old", "new"} {
		writeWholeVolume(t, p, name, 24*mib)
	}
	filler := must[*os.File](t)(os.Create(filepath.Join(disk, "filler")))
	for _, block := range []int{mib, 1024} {
		for err := error(nil); err == nil; {
			_, err = filler.Write(make([]byte, block))
		}
	}
	_ = filler.Close() // The disk is full.
	for _, name := range []string{"old", "new"} {
		if err := p.MoveToTrash(t.Context(), "default/"+name, disks.Binding{}); err != nil {
			t.Fatalf("delete a volume on a full disk: %v", err)
		}
	}
	if err := p.FreeTrash(10 * mib); err != nil {
		t.Fatal(err)
	}
	if got := trashedNames(t, p); !slices.Equal(got, []string{"new"}) {
		t.Errorf("got the trash %v, want only the newer volume", got)
	}
}

func TestProtectWrites_MakesRoomForSparseVolumes(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "ext4", 128*mib))
	p.cfg.OvercommitRatio = 10
	writeWholeVolume(t, p, "deleted", 64*mib)
	if err := errors.Join(p.MoveToTrash(t.Context(), "default/deleted", disks.Binding{}), p.ProtectWrites()); err != nil {
		t.Fatal(err)
	}
	if got := trashedNames(t, p); len(got) != 1 {
		t.Fatalf("got the trash %v while no volume can grow, want the deleted volume", got)
	}
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "growing", Size: 100 * mib}))
	if err := p.ProtectWrites(); err != nil {
		t.Fatal(err)
	}
	if got := trashedNames(t, p); len(got) != 0 {
		t.Errorf("got the trash %v, want its space free for the sparse volume", got)
	}
}

func TestTrash_SurvivesTheBackupOfAMostlyEmptyVolume(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "ext4", 128*mib))
	writeWholeVolume(t, p, "deleted", 24*mib)
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "large", Size: 64 * mib}))
	if err := p.MoveToTrash(t.Context(), "default/deleted", disks.Binding{}); err != nil {
		t.Fatal(err)
	}
	source := must[backuppool.Source](t)(p.LockSource(t.Context(), "large"))
	defer source.Unlock()
	backup, _, err := source.Reserve(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.Create(t.Context(), disks.VolumeSpec{Name: "small", Size: 4 * mib})
	if err := errors.Join(err, p.ProtectWrites(), backup.Remove(t.Context())); err != nil {
		t.Fatal(err)
	}
	if got := trashedNames(t, p); len(got) != 1 {
		t.Errorf("got the trash %v, want the deleted volume", got)
	}
}
