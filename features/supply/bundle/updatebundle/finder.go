package updatebundle

import (
	"cmp"
	"io"
	"maps"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/imagearchive"
)

// maxNesting is the number of tar archives around a layer: a package's data archive, and an image archive.
const maxNesting = 2

// Finder locates known blobs within files. It indexes their digests by size, so that it hashes only likely matches.
type Finder map[int64][]digest.Digest

// NewFinder returns a Finder for blobs with the given valid digests and sizes.
func NewFinder(blobs map[digest.Digest]int64) Finder {
	finder := Finder{}
	for _, d := range slices.Sorted(maps.Keys(blobs)) {
		if size := blobs[d]; size > 0 {
			finder[size] = append(finder[size], d)
		}
	}
	return finder
}

// Find returns the known blobs in f, sorted by offset. A blob is the whole file, or a member of an uncompressed tar
// archive or Debian package.
func (k Finder) Find(f archive.File) ([]BlobRange, error) {
	found, err := k.find(f, 0, maxNesting)
	slices.SortFunc(found, func(a, b BlobRange) int { return cmp.Compare(a.Offset, b.Offset) })
	return slices.Compact(found), err // a link has the same range as its target
}

func (k Finder) find(f archive.File, offset int64, nesting int) (found []BlobRange, err error) {
	var sum digest.Digest
	for _, candidate := range k[f.Size] {
		if sum == "" || sum.Algorithm() != candidate.Algorithm() {
			if sum, err = candidate.Algorithm().FromReader(f.Reader()); err != nil {
				return nil, err
			}
		}
		if sum == candidate {
			return []BlobRange{{offset, f.Size, sum}}, nil
		}
	}
	if data, dataOffset, ok := dataMember(f); ok {
		f, offset = data, offset+dataOffset
	}
	if nesting == 0 || !isPlainTar(f) {
		return nil, nil
	}
	members, _ := new(archive.Opened).Tar(f) // an invalid archive has no members, and so stays whole
	for _, member := range members {
		_, memberOffset, _ := member.ReaderAt.(*io.SectionReader).Outer()
		inner, err := k.find(member, offset+memberOffset, nesting-1)
		if err != nil {
			return nil, err
		}
		found = append(found, inner...)
	}
	return found, nil
}

// isPlainTar reports whether f begins with a POSIX or GNU tar header, whose magic string is at offset 257.
func isPlainTar(f archive.File) bool {
	magic := make([]byte, len("ustar"))
	_, _ = f.ReadAt(magic, 257) // a shorter file fails the comparison
	compression, err := imagearchive.DetectCompression(f)
	return string(magic) == "ustar" && err == nil && compression == imagearchive.Uncompressed
}
