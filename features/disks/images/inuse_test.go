package images

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
)

// A database calls fsync continuously, including between the pool's flush and the reflink. The clone must contain
// everything that was synced before it was requested.
func TestClone_InUseVolumeKeepsSyncedData(t *testing.T) {
	for _, fs := range disks.FileSystems {
		t.Run(fs, func(t *testing.T) {
			p := newPool(t, disktest.Disk(t, "xfs", 1500*mib))
			must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", FSType: fs}))
			dir, end := mountVolume(t, p, "v")
			defer end()
			f := must[*os.File](t)(os.Create(filepath.Join(dir, "f")))
			defer f.Close()
			var flushed atomic.Uint64
			stop, firstSync := make(chan struct{}), make(chan struct{})
			var wg sync.WaitGroup
			wg.Go(func() {
				for n := uint64(1); ; n++ {
					_, err := f.WriteAt(binary.BigEndian.AppendUint64(nil, n), 0)
					if err == nil {
						err = f.Sync()
					}
					if err != nil {
						t.Error(err)
					}
					flushed.Store(n)
					if n == 1 {
						close(firstSync)
					}
					select {
					case <-stop:
						return
					default:
					}
				}
			})
			defer wg.Wait()
			defer close(stop)
			<-firstSync
			for _, name := range []string{"a", "b"} {
				least := flushed.Load()
				retryAborted[disks.Volume](t)(func() (disks.Volume, error) {
					return p.Create(t.Context(), disks.VolumeSpec{Name: name, FSType: fs, From: disks.Source{Volume: "v"}})
				})
				copied, unmountCopy := mountVolume(t, p, name)
				if b := must[[]byte](t)(os.ReadFile(filepath.Join(copied, "f"))); len(b) != 8 || binary.BigEndian.Uint64(b) < least {
					t.Errorf("clone %s: got counter %x, want at least the synced value %d", name, b, least)
				}
				unmountCopy()
			}
		})
	}
}
