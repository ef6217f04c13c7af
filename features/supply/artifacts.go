package supply

import (
	"io"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/features/supply/oci"
)

const dockerImageConfig = "application/vnd.docker.container.image.v1+json"

// taggedArtifacts returns the tagged items that are neither images nor attachments, such as Helm charts and Flux
// artifacts. No pod names them, so the garbage collector must assume that they are in use.
func (k *Replicator) taggedArtifacts(c *Catalog) Needs {
	artifacts := Needs{}
	for name, i := range c.Items {
		if !i.IsPackage() && oci.Tag(name) != "" && i.subjectDigest() == "" && k.isArtifact(i) {
			artifacts[name] = "an OCI artifact"
		}
	}
	return artifacts
}

// isArtifact returns false while this peer cannot read the manifest. The first successful read resets the idle counter.
func (k *Replicator) isArtifact(i Item) bool {
	blob, err := k.Shelf.Open(i.Root)
	if err != nil {
		return false
	}
	defer blob.Close()
	text, err := io.ReadAll(io.LimitReader(blob, oci.LargestManifest))
	if err != nil {
		return false
	}
	m, err := oci.Parse(text)
	return err == nil && m.Config != nil && m.Config.MediaType != v1.MediaTypeImageConfig && m.Config.MediaType != dockerImageConfig
}
