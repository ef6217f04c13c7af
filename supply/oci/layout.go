package oci

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/supply/archive"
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
	_, saved := t["manifest.json"]
	return layout || saved
}

var errNameless = errors.New("it has no image with a name: save it by the name that pods ask for, such as example.com/app:1")

// Read returns the images of an archive, once for each name.
func Read(t archive.Tree) (images []Image, err error) {
	if _, ok := t[v1.ImageIndexFile]; ok {
		images, err = readLayout(t)
	} else {
		images, err = readSaved(t)
	}
	if err == nil && len(images) == 0 {
		err = errNameless
	}
	return images, err
}

func readJSON(t archive.Tree, name string, v any) error {
	f, ok := t[name]
	if !ok {
		return fmt.Errorf("missing %s", name)
	}
	b, err := f.Small(LargestManifest)
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// layout implements Blobs for an OCI image layout, verifying each blob on first use.
type layout struct {
	files   archive.Tree
	checked map[digest.Digest]archive.File
}

var errChanged = errors.New("content does not match its digest: the archive is damaged or was modified")

func (l layout) Size(d digest.Digest) (int64, error) {
	if f, ok := l.checked[d]; ok {
		return f.Size, nil
	}
	f, ok := l.files["blobs/"+d.Algorithm().String()+"/"+d.Encoded()]
	if !ok {
		return 0, fs.ErrNotExist
	}
	if is, err := d.Algorithm().FromReader(f.Reader()); is != d {
		return 0, cmp.Or(err, errChanged)
	}
	l.checked[d] = f
	return f.Size, nil
}

func (l layout) Manifest(d digest.Digest) ([]byte, error) {
	if _, err := l.Size(d); err != nil {
		return nil, err
	}
	return l.checked[d].Small(LargestManifest)
}

func readLayout(t archive.Tree) (images []Image, err error) {
	var index v1.Index
	if err := readJSON(t, v1.ImageIndexFile, &index); err != nil {
		return nil, err
	}
	l := layout{t, map[digest.Digest]archive.File{}}
	for _, m := range index.Manifests {
		given := m.Annotations["io.containerd.image.name"]
		if ref := m.Annotations[v1.AnnotationRefName]; given == "" && strings.ContainsAny(ref, ":/") { // else it is a tag alone
			given = ref
		}
		if given == "" {
			continue
		}
		name, err := Name(given)
		if err != nil {
			return nil, err
		}
		image, err := l.image(name, m.Digest)
		if err != nil {
			return nil, err
		}
		images = append(images, image)
	}
	return images, nil
}

// image verifies and returns the image with the given root manifest.
func (l layout) image(name string, root digest.Digest) (Image, error) {
	parts, err := Parts(l, root)
	if err != nil {
		return Image{}, fmt.Errorf("image %s: %w", name, err)
	}
	image := Image{Name: name, Root: root, Parts: map[digest.Digest]archive.File{}}
	for d := range parts {
		image.Parts[d] = l.checked[d]
	}
	return image, nil
}
