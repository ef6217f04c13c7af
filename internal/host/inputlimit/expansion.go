package inputlimit

import "io"

const (
	// freeExpansion is what compressed data of any size may expand to.
	freeExpansion = 64 << 20
	// maxCompressionRatio is about twice what gzip can reach. zstd, bzip2 and xz exceed it only on long runs of one pattern.
	maxCompressionRatio = 2000
)

// Expansion bounds what one or more compressed files expand to together, and so the time that reading them takes. The zero
// value is ready to use.
type Expansion struct{ compressed, expanded int64 }

// Reader returns plain, the decompressed content of a file of compressedSize bytes, with the limit applied.
func (e *Expansion) Reader(plain io.Reader, compressedSize int64) io.Reader {
	e.compressed += compressedSize
	return expansionReader{e, plain}
}

type expansionReader struct {
	total *Expansion
	plain io.Reader
}

func (r expansionReader) Read(p []byte) (int, error) {
	if (r.total.expanded-freeExpansion)/maxCompressionRatio > r.total.compressed {
		return 0, exceeded("it expands to more than %d times its size: if its content is right, compress it with gzip", maxCompressionRatio)
	}
	n, err := r.plain.Read(p)
	r.total.expanded += int64(n)
	return n, err
}
