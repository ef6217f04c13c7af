package oci

import (
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/internal/imagearchive"
	"github.com/tripod-cluster/tripod/supply/archive"
)

// convertDockerImage verifies an image in docker save format and generates an OCI manifest for it.
func convertDockerImage(t archive.Tree, s *imagearchive.DockerImage) (Image, error) {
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
		f, ok := t[name]
		if !ok {
			return image, fmt.Errorf("missing %s", name)
		}
		layer, err := addBlob(f, v1.MediaTypeImageLayer)
		if err == nil && layer.Digest != config.RootFS.DiffIDs[i] {
			layer.MediaType, err = compressedLayerType(f, config.RootFS.DiffIDs[i])
		}
		if err != nil {
			return image, fmt.Errorf("%s: %w", name, err)
		}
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

// compressedLayerType verifies that a layer decompresses to the digest want, and returns its media type.
func compressedLayerType(f archive.File, want digest.Digest) (string, error) {
	plain, err := archive.Decompressed(f)
	if plain == nil || err != nil {
		return "", errDigestMismatch
	}
	if got, _ := digest.FromReader(plain); got != want {
		return "", errDigestMismatch
	}
	compression, err := imagearchive.DetectCompression(f)
	if compression == imagearchive.Zstd {
		return v1.MediaTypeImageLayerZstd, nil
	}
	return v1.MediaTypeImageLayerGzip, err
}
