package images

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/disktest"
)

// A database flushes all the time, also between the moment at which a volume's memory is written out and that of the
// copy. What it had flushed before it was asked for is in the copy.
func TestACopyOfAVolumeInUseHasWhatWasFlushed(t *testing.T) {
	for _, fs := range disks.FileSystems {
		t.Run(fs, func(t *testing.T) {
			p := pool(t, disktest.Disk(t, "xfs", 1500*mib))
			must[disks.Volume](t)(p.Create(t.Context(), disks.Wish{Name: "v", FSType: fs}))
			dir, end := mount(t, p, "v")
			defer end()
			f := must[*os.File](t)(os.Create(filepath.Join(dir, "f")))
			defer f.Close()
			var flushed atomic.Uint64
			stop, some := make(chan struct{}), make(chan struct{})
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
						close(some)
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
			<-some
			for _, name := range []string{"a", "b"} {
				least := flushed.Load()
				patient[disks.Volume](t)(func() (disks.Volume, error) {
					return p.Create(t.Context(), disks.Wish{Name: name, FSType: fs, From: disks.Source{Volume: "v"}})
				})
				copied, off := mount(t, p, name)
				if b := must[[]byte](t)(os.ReadFile(filepath.Join(copied, "f"))); len(b) != 8 || binary.BigEndian.Uint64(b) < least {
					t.Errorf("copy %s has %x, where %d was flushed", name, b, least)
				}
				off()
			}
		})
	}
}
