// Package testzstd builds zstd streams that expand far, without the time to compress them.
package testzstd

import (
	"archive/tar"
	"bytes"
	"testing"
)

// Zeros returns a zstd frame that expands to prefix, followed by at least the given number of zeros. prefix must be
// shorter than 128 KiB. The format is that of RFC 8878.
func Zeros(prefix []byte, zeros int64) []byte {
	const blockSize, rawBlock, runBlock, lastBlock = 128 << 10, 0, 2, 1
	header := func(size, flags int) []byte {
		return []byte{byte(size<<3 | flags), byte(size >> 5), byte(size >> 13)}
	}
	frame := []byte("\x28\xb5\x2f\xfd\x00\x38") // the magic number, no options, and a window of 128 KiB
	frame = append(append(frame, header(len(prefix), rawBlock)...), prefix...)
	frame = append(frame, bytes.Repeat(append(header(blockSize, runBlock), 0), int(zeros/blockSize)+1)...)
	return append(frame, header(0, rawBlock|lastBlock)...)
}

// TarOfZeros returns a compressed tar archive with one file of the given number of zeros.
func TarOfZeros(t testing.TB, name string, size int64) []byte {
	t.Helper()
	var header bytes.Buffer
	if err := tar.NewWriter(&header).WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: size}); err != nil {
		t.Fatal(err)
	}
	return Zeros(header.Bytes(), size+2<<10)
}
