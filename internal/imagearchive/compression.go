package imagearchive

import (
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"io"

	"github.com/klauspost/compress/zstd"
)

// Compression is the compression format of a file.
type Compression int

// The recognized formats. XZ is recognized only to give a useful error.
const (
	Uncompressed Compression = iota
	Gzip
	Zstd
	Bzip2
	XZ
)

// DetectCompression identifies a file's compression by its magic number.
func DetectCompression(file io.ReaderAt) (Compression, error) {
	head := make([]byte, 6)
	n, err := file.ReadAt(head, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return Uncompressed, err
	}
	for format, magic := range map[Compression]string{Gzip: "\x1f\x8b", Zstd: "\x28\xb5\x2f\xfd", Bzip2: "BZh", XZ: "\xfd7zXZ\x00"} {
		if bytes.HasPrefix(head[:n], []byte(magic)) {
			return format, nil
		}
	}
	return Uncompressed, nil
}

// NewReader returns the decompressed content of r. maxWindow limits the memory, in bytes, that a zstd stream may
// demand. The reader starts no goroutines, so it need not be closed.
func (c Compression) NewReader(r io.Reader, maxWindow uint64) (io.Reader, error) {
	switch c {
	case Gzip:
		return gzip.NewReader(r)
	case Zstd:
		return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	case Bzip2:
		return bzip2.NewReader(r), nil
	case XZ:
		return nil, errors.New("xz compression is not supported: use gzip or zstd, or decompress the file with `unxz FILE`")
	default:
		return r, nil
	}
}
