// Package oci has the formats of container images: their names, manifests and archives. The source is the Open Container
// Initiative's image specification 1.1.
package oci

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	_ "crypto/sha256" // for digests
	_ "crypto/sha512"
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

// Valid refuses a digest that is neither SHA-256 nor SHA-512, and so one that could be a path.
func Valid(d digest.Digest) error {
	if d.Validate() != nil || d.Algorithm() != digest.SHA256 && d.Algorithm() != digest.SHA512 {
		return fmt.Errorf("%.80q is no digest of the form sha256:HEX or sha512:HEX", string(d))
	}
	return nil
}

// Blobs is where the parts of images are. For one that is not there the error is fs.ErrNotExist.
type Blobs interface {
	Size(digest.Digest) (int64, error)
	Manifest(digest.Digest) ([]byte, error)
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

// Tag returns the tag of a Name, or "" if it has none.
func Tag(name string) string {
	ref, _ := reference.Parse(name)
	if tagged, ok := ref.(reference.Tagged); ok {
		return tagged.Tag()
	}
	return ""
}
