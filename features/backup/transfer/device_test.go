package transfer

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

type memoryDevice struct {
	data    []byte
	written int
}

func (d *memoryDevice) WriteAt(p []byte, offset int64) (int, error) {
	d.written += len(p)
	return copy(d.data[offset:], p), nil
}

func TestSparseWriter_SkipsZerosAndStopsAtTheSize(t *testing.T) {
	image := make([]byte, 100*4096+512)
	for _, offset := range []int{0, 8191, 8192, 50 * 4096, len(image) - 1} {
		image[offset] = 1
	}
	for _, chunk := range []int{4096, 65537, 1 << 20} {
		device := &memoryDevice{data: make([]byte, len(image))}
		w := &sparseWriter{device: device, size: int64(len(image)), progress: func(sitebackup.Progress) {}}
		for p := range slices.Chunk(image, chunk) {
			if _, err := w.Write(p); err != nil {
				t.Fatal(err)
			}
		}
		if equal := bytes.Equal(device.data, image); !equal || device.written > 5*4096 {
			t.Errorf("chunks of %d: got equal=%v after %d bytes, want the image from at most 5 blocks", chunk, equal, device.written)
		}
		if _, err := w.Write([]byte{0}); !errors.Is(err, restic.ErrDamaged) {
			t.Errorf("got %v past the end, want damage", err)
		}
	}
}
