package updatebundle

import (
	"cmp"
	"io"
	"slices"

	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// concatenation is an io.ReaderAt over a sequence of files.
type concatenation struct {
	parts []archive.File
	ends  []int64 // the offset just after each part
	size  int64
}

func (c *concatenation) add(f archive.File) {
	if f.Size > 0 {
		c.size += f.Size
		c.parts, c.ends = append(c.parts, f), append(c.ends, c.size)
	}
}

func (c *concatenation) ReadAt(p []byte, offset int64) (total int, err error) {
	for i, _ := slices.BinarySearch(c.ends, offset+1); len(p) > 0; i++ {
		if i == len(c.parts) {
			return total, io.EOF
		}
		left := c.ends[i] - offset
		want := int(min(int64(len(p)), left))
		n, err := c.parts[i].ReadAt(p[:want], c.parts[i].Size-left)
		if total += n; n < want {
			return total, cmp.Or(err, io.ErrUnexpectedEOF)
		}
		p, offset = p[n:], offset+int64(n)
	}
	return total, nil
}

// Concatenate returns a file that consists of the given parts, without copying them.
func Concatenate(parts ...archive.File) archive.File {
	var c concatenation
	for _, part := range parts {
		c.add(part)
	}
	return archive.File{ReaderAt: &c, Size: c.size}
}
