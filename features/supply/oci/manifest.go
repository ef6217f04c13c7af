// Package oci parses container image references, manifests and archives, following the OCI image specification 1.1.
package oci

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/internal/imagearchive"

	_ "crypto/sha256" // for digests
	_ "crypto/sha512"
)

// LargestManifest is the maximum manifest size in bytes. It is the size that every registry is expected to accept.
const LargestManifest = 4 << 20

// Manifest is an image manifest or an image index.
type Manifest struct {
	SchemaVersion int             `json:"schemaVersion"`
	MediaType     string          `json:"mediaType,omitempty"`
	Config        *v1.Descriptor  `json:"config,omitempty"`
	Layers        []v1.Descriptor `json:"layers,omitempty"`
	Manifests     []v1.Descriptor `json:"manifests,omitempty"`
}

// Parse decodes a manifest or index, and infers its media type if that is missing.
func Parse(b []byte) (m Manifest, err error) {
	if len(b) > LargestManifest {
		return m, errManifestTooLarge
	}
	if err = imagearchive.DecodeJSON(b, &m); errors.Is(err, imagearchive.ErrJSONLimit) {
		return m, err
	}
	if err != nil || m.SchemaVersion != 2 || m.Config == nil && m.Manifests == nil {
		return m, errors.New("not a schema 2 manifest or index")
	}
	if m.Config != nil {
		m.MediaType = cmp.Or(m.MediaType, v1.MediaTypeImageManifest)
	}
	m.MediaType = cmp.Or(m.MediaType, v1.MediaTypeImageIndex)
	return m, nil
}

// Valid returns an error unless d is a well-formed SHA-256 or SHA-512 digest. A valid digest is safe to use in a file
// path.
func Valid(d digest.Digest) error {
	if d.Validate() != nil || d.Algorithm() != digest.SHA256 && d.Algorithm() != digest.SHA512 {
		return fmt.Errorf("%.80q is not a digest of the form sha256:HEX or sha512:HEX", string(d))
	}
	return nil
}

// Blobs is a source of image blobs. Its methods return fs.ErrNotExist for a missing blob.
type Blobs interface {
	Size(digest.Digest) (int64, error)
	Manifest(digest.Digest) ([]byte, error)
}

// Name normalizes an image reference as containerd does: to REGISTRY/PATH@DIGEST if it has a digest, and otherwise to
// REGISTRY/PATH:TAG.
func Name(image string) (string, error) {
	return imagearchive.Normalize(image)
}

// Local is the registry host given to images whose push path does not include one.
const Local = "tripod.local"

// Pushed returns the repository name for a push to path. A path that does not start with a registry host is placed
// under Local.
func Pushed(path string) string {
	if first, _, more := strings.Cut(path, "/"); more && strings.Contains(first, ".") {
		return path
	}
	return Local + "/" + path
}

// Repository returns an image reference without its tag or digest.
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
