package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	chunkSize    = 2 << 20
	chunkReaders = 4
)

// forEachDataChunk visits the written ranges of a file outside free, in pieces of at most chunkSize bytes.
func forEachDataChunk(f *os.File, free freeSpace, visit func(extent) error) error {
	for end := int64(0); ; {
		at, err := f.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil
		}
		if err != nil {
			return err
		}
		end, err = f.Seek(at, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		for at < end {
			start, usedEnd := free.nextUsed(at)
			at = min(start+chunkSize, usedEnd, end)
			if start >= at {
				continue
			}
			if err := visit(extent{offset: start, length: at - start}); err != nil {
				return err
			}
		}
	}
}

// readData calls use concurrently with the chunks of forEachDataChunk. Like the loop device, it bypasses the page cache
// where it can: cached pages could be stale, and readahead would make unwritten blocks look like data.
func readData(ctx context.Context, f *os.File, free freeSpace, use func(b []byte, offset int64) error) error {
	if direct, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), os.O_RDONLY|unix.O_DIRECT, 0); err == nil {
		defer direct.Close()
		f = direct
	}
	// Direct I/O needs aligned memory.
	buffers, err := unix.Mmap(-1, 0, chunkReaders*chunkSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("allocate read buffers: %w", err)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	chunks := make(chan extent)
	var wg sync.WaitGroup
	for i := range chunkReaders {
		wg.Go(func() {
			for e := range chunks {
				b := buffers[i*chunkSize:][:e.length]
				if _, err := f.ReadAt(b, e.offset); err != nil {
					cancel(err)
					continue // The sender blocks unless the channel is drained.
				}
				if err := use(b, e.offset); err != nil {
					cancel(err)
				}
			}
		})
	}
	if err := forEachDataChunk(f, free, func(e extent) error { chunks <- e; return ctx.Err() }); err != nil {
		cancel(err)
	}
	close(chunks)
	wg.Wait()
	return errors.Join(context.Cause(ctx), unix.Munmap(buffers))
}

// estimateReadTime extrapolates from a sample how long it takes to read an image that holds data bytes. It returns 0 if
// there is too little data for a sample to be worthwhile.
func estimateReadTime(ctx context.Context, f *os.File, free freeSpace, data int64) (time.Duration, error) {
	const sample = 128 << 20
	if data < 8*sample {
		return 0, nil
	}
	complete := errors.New("the sample is complete")
	var read atomic.Int64
	start := time.Now()
	err := readData(ctx, f, free, func(b []byte, _ int64) error {
		if read.Add(int64(len(b))) >= sample {
			return complete
		}
		return nil
	})
	if !errors.Is(err, complete) {
		return 0, err
	}
	return time.Since(start) * time.Duration(data/read.Load()), nil
}
