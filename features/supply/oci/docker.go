package oci

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/imagearchive"
)

// dockerConverter reads the images of an archive in docker save format. It verifies a layer once, however often the
// images list it.
type dockerConverter struct {
	files    archive.Tree
	verified map[dockerLayer]v1.Descriptor
	metadata metadataCounter
	// expansion is shared, because many small layers could otherwise each use the whole allowance.
	expansion inputlimit.Expansion
}

// dockerLayer is the file of a layer, which may have many links, and the expected digest of its uncompressed content.
type dockerLayer struct {
	file   archive.File
	diffID digest.Digest
}

func newDockerConverter(t archive.Tree) *dockerConverter {
	return &dockerConverter{files: t, verified: map[dockerLayer]v1.Descriptor{}}
}

// convert verifies an image and generates an OCI manifest for it.
func (c *dockerConverter) convert(s *imagearchive.DockerImage) (Image, error) {
	t := c.files
	if len(s.Layers) > maxDescriptors {
		return Image{}, fmt.Errorf("it has more than %d layers: split the image", maxDescriptors)
	}
	if err := c.metadata.add(t[s.Config].Size); err != nil {
		return Image{}, fmt.Errorf("%s: %w", s.Config, err)
	}
	image := Image{Parts: map[digest.Digest]archive.File{}}
	addBlob := func(f archive.File, mediaType string) (v1.Descriptor, error) {
		d, err := f.Digest()
		image.Parts[d] = f
		return v1.Descriptor{MediaType: mediaType, Digest: d, Size: f.Size}, err
	}
	var config v1.Image
	if err := readJSON(t, s.Config, &config); err != nil {
		return image, err
	}
	configBlob, err := addBlob(t[s.Config], v1.MediaTypeImageConfig)
	if err != nil {
		return image, err
	}
	if named := digest.NewDigestFromEncoded(digest.SHA256, strings.TrimPrefix(strings.TrimSuffix(path.Base(s.Config), ".json"), "sha256:")); Valid(named) == nil && named != configBlob.Digest {
		return image, fmt.Errorf("%s: %w", s.Config, errDigestMismatch)
	}
	if len(config.RootFS.DiffIDs) != len(s.Layers) {
		return image, errors.New("the number of layers does not match the image configuration")
	}
	m := Manifest{SchemaVersion: 2, MediaType: v1.MediaTypeImageManifest, Config: &configBlob}
	for i, name := range s.Layers {
		layer, err := c.verifyLayer(name, config.RootFS.DiffIDs[i])
		if err != nil {
			return image, err
		}
		image.Parts[layer.Digest] = t[name]
		m.Layers = append(m.Layers, layer)
	}
	b, err := json.Marshal(m)
	if err != nil {
		return image, err
	}
	root, err := addBlob(archive.Bytes(b), m.MediaType)
	image.Root = root.Digest
	return image, err
}

func (c *dockerConverter) verifyLayer(name string, diffID digest.Digest) (v1.Descriptor, error) {
	f, ok := c.files[name]
	if !ok {
		return v1.Descriptor{}, fmt.Errorf("missing %s", name)
	}
	l := dockerLayer{f, diffID}
	if layer, ok := c.verified[l]; ok {
		return layer, nil
	}
	sum, err := f.Digest()
	layer := v1.Descriptor{MediaType: v1.MediaTypeImageLayer, Digest: sum, Size: f.Size}
	if err == nil && sum != l.diffID {
		layer.MediaType, err = c.compressedLayerType(f, l.diffID)
	}
	if err != nil {
		return v1.Descriptor{}, fmt.Errorf("%s: %w", name, err)
	}
	c.verified[l] = layer
	return layer, nil
}

// compressedLayerType verifies that a layer decompresses to the digest want, and returns its media type.
func (c *dockerConverter) compressedLayerType(f archive.File, want digest.Digest) (string, error) {
	plain, err := archive.DecompressedWithin(&c.expansion, f)
	if plain == nil || err != nil {
		return "", errDigestMismatch
	}
	got, err := digest.FromReader(plain)
	if errors.Is(err, inputlimit.ErrExceeded) {
		return "", err
	}
	if err != nil || got != want {
		return "", errDigestMismatch
	}
	compression, err := imagearchive.DetectCompression(f)
	if compression == imagearchive.Zstd {
		return v1.MediaTypeImageLayerZstd, nil
	}
	return v1.MediaTypeImageLayerGzip, err
}
