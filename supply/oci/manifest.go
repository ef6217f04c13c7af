// Package oci has the formats of container images: their names, manifests and archives. The source is the Open Container
// Initiative's image specification 1.1.
package oci

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	_ "crypto/sha256" // for digests
)

// LargestManifest is what every registry is to take.
const LargestManifest = 4 << 20

// Manifest is that of an image, or an index of such.
type Manifest struct {
	SchemaVersion int             `json:"schemaVersion"`
	MediaType     string          `json:"mediaType,omitempty"`
	Config        *v1.Descriptor  `json:"config,omitempty"`
	Layers        []v1.Descriptor `json:"layers,omitempty"`
	Manifests     []v1.Descriptor `json:"manifests,omitempty"`
}

// Parse reads a manifest, and gives it the media type that it may lack.
func Parse(b []byte) (m Manifest, err error) {
	if json.Unmarshal(b, &m) != nil || m.SchemaVersion != 2 || m.Config == nil && m.Manifests == nil {
		return m, errors.New("it is no manifest or index of schema 2")
	}
	if m.Config != nil {
		m.MediaType = cmp.Or(m.MediaType, v1.MediaTypeImageManifest)
	}
	m.MediaType = cmp.Or(m.MediaType, v1.MediaTypeImageIndex)
	return m, nil
}

// Valid refuses a digest that is none of SHA-256, and so one that could be a path.
func Valid(d digest.Digest) error {
	if d.Validate() != nil || d.Algorithm() != digest.SHA256 {
		return fmt.Errorf("%.80q is no digest of the form sha256:HEX", string(d))
	}
	return nil
}

// Blobs is where the parts of images are. For one that is not there the error is fs.ErrNotExist.
type Blobs interface {
	Size(digest.Digest) (int64, error)
	Manifest(digest.Digest) ([]byte, error)
}

// Parts are all that the image of a manifest consists of, with their sizes. An index may lack platforms, as archives of
// one leave it, but not all.
func Parts(from Blobs, root digest.Digest) (map[digest.Digest]int64, error) {
	all := map[digest.Digest]int64{}
	return all, walk(from, root, all, 4)
}

func walk(from Blobs, d digest.Digest, all map[digest.Digest]int64, depth int) error {
	if err := Valid(d); err != nil {
		return err
	}
	if depth == 0 {
		return errors.New("its indexes are nested too deeply")
	}
	b, err := from.Manifest(d)
	if err != nil {
		return fmt.Errorf("manifest %s: %w", d, err)
	}
	m, err := Parse(b)
	if err != nil {
		return fmt.Errorf("manifest %s: %w", d, err)
	}
	own := map[digest.Digest]int64{d: int64(len(b))}
	if m.Config != nil {
		m.Layers = append(m.Layers, *m.Config)
	}
	for _, l := range m.Layers {
		if err := Valid(l.Digest); err != nil {
			return err
		}
		size, err := from.Size(l.Digest)
		switch {
		case errors.Is(err, fs.ErrNotExist) && len(l.URLs) > 0: // others hand it out
			continue
		case err != nil:
			return fmt.Errorf("its part %s: %w", l.Digest, err)
		case size != l.Size:
			return fmt.Errorf("its part %s has %d bytes, not %d", l.Digest, size, l.Size)
		}
		own[l.Digest] = size
	}
	var lacks []error
	for _, child := range m.Manifests {
		if _, seen := all[child.Digest]; seen {
			continue
		}
		if err := walk(from, child.Digest, all, depth-1); errors.Is(err, fs.ErrNotExist) {
			lacks = append(lacks, err)
		} else if err != nil {
			return err
		}
	}
	if len(lacks) > 0 && len(lacks) == len(m.Manifests) {
		return lacks[0]
	}
	for part, size := range own {
		all[part] = size
	}
	return nil
}

// Name is an image's name as containerd asks for it: REGISTRY/PATH:TAG, or REGISTRY/PATH@DIGEST where it has a digest.
func Name(image string) (string, error) {
	named, err := reference.ParseDockerRef(image)
	if err != nil {
		return "", fmt.Errorf("%.200q is no name of an image: %w", image, err)
	}
	return named.String(), nil
}

// Local is the registry of images that are pushed without one.
const Local = "tripod.local"

// Pushed is the name of what was pushed to a peer with this path: that begins with its registry, or is below Local.
func Pushed(path string) string {
	if first, _, more := strings.Cut(path, "/"); more && strings.Contains(first, ".") {
		return path
	}
	return Local + "/" + path
}

// Repository is a Name without its tag or digest.
func Repository(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return named.Name()
}
