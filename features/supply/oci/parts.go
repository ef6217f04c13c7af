package oci

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"github.com/opencontainers/go-digest"
)

// Limits on the work for one image. Real images stay far below them.
const (
	maxManifestDepth = 4
	maxDescriptors   = 20_000
	maxManifestBytes = 32 << 20
)

// Parts returns the digests and sizes of all blobs of an image. An index may lack some platforms, as in a
// single-platform archive, but not all of them. Each manifest is read once, and an image that exceeds the limits above
// is rejected.
func Parts(from Blobs, root digest.Digest) (map[digest.Digest]int64, error) {
	w := manifestWalker{blobs: from, blobSizes: map[digest.Digest]int64{}, resultByManifest: map[digest.Digest]error{}}
	return w.blobSizes, w.visit(root, maxManifestDepth)
}

// manifestWalker is the state of one call of Parts.
type manifestWalker struct {
	blobs            Blobs
	blobSizes        map[digest.Digest]int64
	resultByManifest map[digest.Digest]error // the result for each manifest, failures included

	descriptorCount, manifestBytes int
}

func (w *manifestWalker) visit(d digest.Digest, depth int) error {
	err, ok := w.resultByManifest[d]
	if !ok {
		err = w.walk(d, depth)
		w.resultByManifest[d] = err
	}
	return err
}

// read parses a manifest and counts it against the limits.
func (w *manifestWalker) read(d digest.Digest) (m Manifest, size int64, err error) {
	b, err := w.blobs.Manifest(d)
	if err == nil {
		m, err = Parse(b)
	}
	if err != nil {
		return m, 0, fmt.Errorf("manifest %s: %w", d, err)
	}
	w.descriptorCount += len(m.Layers) + len(m.Manifests)
	w.manifestBytes += len(b)
	if w.descriptorCount > maxDescriptors || w.manifestBytes > maxManifestBytes {
		return m, 0, fmt.Errorf("its manifests have more than %d descriptors or %d MiB in total: split the image", maxDescriptors, maxManifestBytes>>20)
	}
	return m, int64(len(b)), nil
}

func (w *manifestWalker) walk(d digest.Digest, depth int) error {
	if err := Valid(d); err != nil {
		return err
	}
	if depth == 0 {
		return errors.New("its indexes are nested too deeply")
	}
	m, size, err := w.read(d)
	if err != nil {
		return err
	}
	own := map[digest.Digest]int64{d: size}
	if m.Config != nil {
		m.Layers = append(m.Layers, *m.Config)
	}
	for _, l := range m.Layers {
		if err := Valid(l.Digest); err != nil {
			return err
		}
		size, err := w.blobs.Size(l.Digest)
		switch {
		case errors.Is(err, fs.ErrNotExist) && len(l.URLs) > 0: // a foreign layer, which is served elsewhere
			continue
		case err != nil:
			return fmt.Errorf("blob %s: %w", l.Digest, err)
		case size != l.Size:
			return fmt.Errorf("blob %s has %d bytes, not %d", l.Digest, size, l.Size)
		}
		own[l.Digest] = size
	}
	var missing []error
	for _, child := range m.Manifests {
		if err := w.visit(child.Digest, depth-1); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, err)
		} else if err != nil {
			return err
		}
	}
	if len(missing) > 0 && len(missing) == len(m.Manifests) {
		return missing[0]
	}
	maps.Copy(w.blobSizes, own)
	return nil
}
