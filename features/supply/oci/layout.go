package oci

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/imagearchive"
)

// Image is an image read from an archive. Root is its top-level manifest, and Parts holds its blobs, each verified
// against its digest.
type Image struct {
	Name  string
	Root  digest.Digest
	Parts map[digest.Digest]archive.File
}

// IsArchive reports whether t is an OCI image layout or a docker save archive.
func IsArchive(t archive.Tree) bool {
	_, layout := t[v1.ImageLayoutFile]
	_, saved := t[imagearchive.DockerManifest]
	return layout || saved
}

// Read verifies and returns the images of an archive, once for each name.
func Read(t archive.Tree) (images []Image, err error) {
	entries, err := imagearchive.Parse(imagearchive.NormalizeSingleWords, func(name string) ([]byte, error) {
		if f, ok := t[name]; ok {
			return f.ReadAll(LargestManifest)
		}
		return nil, nil
	})
	if err != nil {
		return nil, err
	}
	l, converter := newLayout(t), newDockerConverter(t)
	for _, entry := range entries {
		var image Image
		if name := entry.Names[0].Normalized; entry.Docker == nil {
			image, err = l.image(name, entry.Manifest)
		} else if image, err = converter.convert(entry.Docker); err != nil {
			err = fmt.Errorf("image %s: %w", name, err)
		}
		if err != nil {
			return nil, err
		}
		for _, name := range entry.Names {
			image.Name = name.Normalized
			images = append(images, image)
		}
	}
	return images, nil
}

func readJSON(t archive.Tree, name string, v any) error {
	f, ok := t[name]
	if !ok {
		return fmt.Errorf("missing %s", name)
	}
	b, err := f.ReadAll(LargestManifest)
	if err == nil {
		err = imagearchive.DecodeJSON(b, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// layout implements Blobs for an OCI image layout, verifying each blob on first use.
type layout struct {
	files    archive.Tree
	verified map[digest.Digest]archive.File
	metadata *metadataCounter
}

func newLayout(t archive.Tree) layout {
	return layout{t, map[digest.Digest]archive.File{}, &metadataCounter{}}
}

func blobPath(d digest.Digest) string { return "blobs/" + d.Algorithm().String() + "/" + d.Encoded() }

var errDigestMismatch = errors.New("content does not match its digest: the archive is damaged or was modified")

func (l layout) Size(d digest.Digest) (int64, error) {
	if f, ok := l.verified[d]; ok {
		return f.Size, nil
	}
	f, ok := l.files[blobPath(d)]
	if !ok {
		return 0, fs.ErrNotExist
	}
	if got, err := d.Algorithm().FromReader(f.Reader()); got != d {
		return 0, cmp.Or(err, errDigestMismatch)
	}
	l.verified[d] = f
	return f.Size, nil
}

func (l layout) Manifest(d digest.Digest) ([]byte, error) {
	if err := l.metadata.add(l.files[blobPath(d)].Size); err != nil {
		return nil, err
	}
	if _, err := l.Size(d); err != nil {
		return nil, err
	}
	return l.verified[d].ReadAll(LargestManifest)
}

// image verifies and returns the image with the given root manifest.
func (l layout) image(name string, root digest.Digest) (Image, error) {
	parts, err := Parts(l, root)
	if err != nil {
		return Image{}, fmt.Errorf("image %s: %w", name, err)
	}
	image := Image{Name: name, Root: root, Parts: map[digest.Digest]archive.File{}}
	for d := range parts {
		image.Parts[d] = l.verified[d]
	}
	return image, nil
}
