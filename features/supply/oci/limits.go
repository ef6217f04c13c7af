package oci

import "fmt"

// Limits on the work for one archive, whose index could otherwise multiply the work that is allowed for one image.
const (
	maxMetadataBytes = 128 << 20
	maxAttachments   = 100_000 // an attachment counts once for each name of its subject
)

var (
	errManifestTooLarge   = fmt.Errorf("the file is larger than %d MiB", LargestManifest>>20)
	errTooMuchMetadata    = fmt.Errorf("the manifests and configurations of the archive's images total more than %d MiB: split the archive", maxMetadataBytes>>20)
	errTooManyAttachments = fmt.Errorf("the archive's images have more than %d signatures and other attachments: split the archive", maxAttachments)
)

// metadataCounter counts the bytes of manifests and image configurations each time that one is read from an archive.
type metadataCounter struct{ bytes int64 }

// add returns an error if a file of the given size must not be read.
func (c *metadataCounter) add(size int64) error {
	if size > LargestManifest {
		return errManifestTooLarge
	}
	if c.bytes += size; c.bytes > maxMetadataBytes {
		return errTooMuchMetadata
	}
	return nil
}
