// Package imagearchive parses container image archives: OCI image layouts and the output of docker save.
//
// It detects an archive's compression and determines its images and their names. The node's importer and the supply
// both use it. It does not verify blobs: containerd does that on a node, and features/supply/oci does it for the supply.
package imagearchive

import (
	"errors"
	"fmt"
	"strings"

	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	_ "crypto/sha256" // registers the digest algorithms that references may use
	_ "crypto/sha512"
)

// The files that list an archive's images. OCIIndex takes precedence, because Docker 25 and later write both.
const (
	OCIIndex       = v1.ImageIndexFile
	DockerManifest = "manifest.json"
)

const containerdNameAnnotation = "io.containerd.image.name"

var errNoImageNames = errors.New("the archive has no names for its images, so pods cannot refer to them: save them by name, as in `docker save NAME:TAG`, not by ID")

// Name is one name of an image in an archive.
type Name struct {
	// Imported is the name under which containerd imports the image. containerd does not normalize the names in an OCI
	// layout.
	Imported string
	// Normalized is the name that CRI looks up for a pod, such as docker.io/library/nginx:1.27 for nginx:1.27.
	Normalized string
}

// SingleWordPolicy says how to treat an image whose containerd name in an OCI layout is one word, such as "stable".
type SingleWordPolicy int

const (
	// SkipSingleWords treats the word as a mere tag, and the image as unnamed.
	SkipSingleWords SingleWordPolicy = iota
	// NormalizeSingleWords names the image docker.io/library/WORD:latest.
	NormalizeSingleWords
)

// Image is an entry of an archive's index. It has at least one name.
type Image struct {
	Names []Name
	// Manifest is the unvalidated digest of the top-level manifest in an OCI layout.
	Manifest digest.Digest
	// Docker is set instead of Manifest in a docker save archive.
	Docker *DockerImage
}

// DockerImage holds the paths of an image's files in the format of podman save, and of docker save before Docker 25.
// That format has no image manifest.
type DockerImage struct {
	Config string
	Layers []string
}

// Parse returns the named images of an archive, and fails if there are none. readFile returns the content of a file in
// the archive, or nil if the file does not exist.
func Parse(policy SingleWordPolicy, readFile func(name string) ([]byte, error)) ([]Image, error) {
	for _, file := range []string{OCIIndex, DockerManifest} {
		switch content, err := readFile(file); {
		case err != nil:
			return nil, fmt.Errorf("read %s: %w", file, err)
		case content != nil && file == OCIIndex:
			return parseOCIIndex(content, policy)
		case content != nil:
			return parseDockerManifest(content)
		}
	}
	return nil, errors.New("the archive holds no images (neither index.json nor manifest.json): save them with `docker save`, `podman save` or `skopeo copy`, or copy it again if it was cut off")
}

// Normalize returns the fully qualified form of an image reference.
func Normalize(image string) (string, error) {
	if len(image) > maxReferenceBytes {
		return "", fmt.Errorf("invalid image reference %.200q: it is longer than %d bytes", image, maxReferenceBytes)
	}
	named, err := reference.ParseDockerRef(image)
	if err != nil {
		return "", fmt.Errorf("invalid image reference %.200q: %w", image, err)
	}
	return named.String(), nil
}

func parseOCIIndex(content []byte, policy SingleWordPolicy) ([]Image, error) {
	var index struct {
		Manifests []struct {
			Digest      digest.Digest
			Annotations map[string]string
		}
	}
	if err := DecodeJSON(content, &index); err != nil {
		return nil, fmt.Errorf("parse %s: %w", OCIIndex, err)
	}
	var images []Image
	bareTag := ""
	for _, m := range index.Manifests {
		name := m.Annotations[containerdNameAnnotation]
		skipSingleWord := policy == SkipSingleWords
		if name == "" {
			name, skipSingleWord = m.Annotations[v1.AnnotationRefName], true
		}
		if name == "" {
			continue
		}
		if skipSingleWord && !isQualified(name) {
			bareTag = name
			continue
		}
		if len(images) == maxImageNames {
			return nil, errTooManyNames
		}
		normalized, err := Normalize(name)
		if err != nil {
			return nil, err
		}
		images = append(images, Image{Names: []Name{{name, normalized}}, Manifest: m.Digest})
	}
	switch {
	case len(images) > 0:
		return images, nil
	case bareTag != "":
		return nil, fmt.Errorf("the archive has no image with a name, only the tag %.200q: save it with a full name, as in `skopeo copy … oci-archive:FILE:NAME:TAG`", bareTag)
	}
	return nil, errNoImageNames
}

// isQualified reports whether name has a registry, path, tag or digest separator, and so cannot be a bare tag.
func isQualified(name string) bool { return strings.ContainsAny(name, "/:") }

func parseDockerManifest(content []byte) ([]Image, error) {
	var entries []struct {
		DockerImage
		RepoTags []string
	}
	if err := DecodeJSON(content, &entries); err != nil {
		return nil, fmt.Errorf("parse %s: %w", DockerManifest, err)
	}
	var images []Image
	names := 0
	for _, entry := range entries {
		if names += len(entry.RepoTags); names > maxImageNames {
			return nil, errTooManyNames
		}
		image := Image{Docker: &entry.DockerImage}
		for _, tag := range entry.RepoTags {
			normalized, err := Normalize(tag)
			if err != nil {
				return nil, err
			}
			image.Names = append(image.Names, Name{normalized, normalized})
		}
		if len(image.Names) > 0 {
			images = append(images, image)
		}
	}
	if len(images) == 0 {
		return nil, errNoImageNames
	}
	return images, nil
}
