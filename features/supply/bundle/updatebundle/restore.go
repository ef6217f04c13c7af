package updatebundle

import (
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
)

// Update is an update bundle within a tree of files.
type Update struct {
	tree     archive.Tree
	dir      string
	manifest manifest
}

// Open returns the update bundles in t, sorted by their directories. It returns none for a full bundle.
func Open(t archive.Tree) (updates []Update, err error) {
	dirs := map[string]bool{}
	for name := range t {
		if strings.HasSuffix("/"+name, "/"+manifestFile) || strings.HasSuffix("/"+name, "/"+versionGuardFile) {
			dirs[path.Dir(path.Dir(name))] = true
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(dirs)) {
		m, err := readManifest(t, path.Join(dir, manifestFile))
		if err != nil {
			return nil, err
		}
		updates = append(updates, Update{t, dir, m})
	}
	return updates, nil
}

// OmittedBlobs returns the sizes of the blobs that Restore needs, by digest.
func (u Update) OmittedBlobs() map[digest.Digest]int64 {
	blobs := map[digest.Digest]int64{}
	for _, f := range u.manifest.Files {
		for _, r := range f.Omitted {
			blobs[r.Digest] = r.Size
		}
	}
	return blobs
}

// Missing describes, in sorted order, the omitted blobs that are not in blobs and the required images that hasImage
// denies.
func (u Update) Missing(blobs map[digest.Digest]archive.File, hasImage func(name string) bool) (missing []string) {
	for name, f := range u.manifest.Files {
		for _, r := range f.Omitted {
			switch _, found := blobs[r.Digest]; {
			case found:
			case r.Size == f.Size:
				missing = append(missing, "package "+name)
			default:
				missing = append(missing, fmt.Sprintf("image blob %s in %s", r.Digest, name))
			}
		}
	}
	for image, user := range u.manifest.RequiredImages {
		if !hasImage(image) {
			missing = append(missing, fmt.Sprintf("image %s, which %s uses", image, user))
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing)
}

// Restore replaces the update bundle in its tree with the full bundle. blobs must have all of OmittedBlobs. The files
// are valid until o is closed, and their total size is subject to o.Limit.
func (u Update) Restore(o *archive.Opened, blobs map[digest.Digest]archive.File) error {
	var total int64
	for name, f := range u.manifest.Files {
		if total += f.Size; o.Limit > 0 && total > o.Limit {
			return fmt.Errorf("the update bundle expands to more than the limit of %d MiB", o.Limit>>20)
		}
		partName := path.Join(u.dir, remainderPath(name))
		remainder, err := u.decompressRemainder(o, partName, f.remainderSize())
		if err != nil {
			return err
		}
		var restored concatenation
		var used int64 // bytes of remainder
		for _, r := range f.Omitted {
			if blobs[r.Digest].Size != r.Size {
				return damagedError(path.Join(u.dir, manifestFile))
			}
			gap := r.Offset - restored.size
			restored.add(section(remainder, used, gap))
			restored.add(blobs[r.Digest])
			used += gap
		}
		restored.add(section(remainder, used, remainder.Size-used))
		delete(u.tree, partName)
		u.tree[path.Join(u.dir, name)] = archive.File{ReaderAt: &restored, Size: f.Size}
	}
	delete(u.tree, path.Join(u.dir, manifestFile))
	delete(u.tree, path.Join(u.dir, versionGuardFile))
	return nil
}

func (u Update) decompressRemainder(o *archive.Opened, name string, size int64) (archive.File, error) {
	if size == 0 {
		return archive.Bytes(nil), nil
	}
	z, err := gzip.NewReader(u.tree[name].Reader()) // a missing file reads as empty
	if err != nil {
		return archive.File{}, damagedError(name)
	}
	f, err := o.Spool(io.LimitReader(z, size+1))
	var corrupt flate.CorruptInputError
	switch {
	case err == nil && f.Size != size, errors.As(err, &corrupt), errors.Is(err, gzip.ErrChecksum), errors.Is(err, io.ErrUnexpectedEOF):
		return f, damagedError(name)
	case err != nil:
		return f, fmt.Errorf("decompress %s: %w", name, err)
	}
	return f, nil
}
