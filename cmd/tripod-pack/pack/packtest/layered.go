package packtest

import (
	"encoding/json"
	"runtime"
	"testing"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// LayeredArchive writes an OCI archive with one image that has the given uncompressed layers, and returns its path.
func LayeredArchive(t *testing.T, name string, layers ...[]byte) string {
	t.Helper()
	blobs := Blobs{}
	config := v1.Image{Platform: v1.Platform{OS: "linux", Architecture: runtime.GOARCH}, RootFS: v1.RootFS{Type: "layers"}}
	var descriptors []v1.Descriptor
	for _, layer := range layers {
		d := blobs.Add(t, v1.MediaTypeImageLayer, layer)
		descriptors, config.RootFS.DiffIDs = append(descriptors, d), append(config.RootFS.DiffIDs, d.Digest)
	}
	manifest := blobs.Add(t, v1.MediaTypeImageManifest, map[string]any{"schemaVersion": 2, "mediaType": v1.MediaTypeImageManifest,
		"config": blobs.Add(t, v1.MediaTypeImageConfig, config), "layers": descriptors})
	manifest.Annotations = map[string]string{v1.AnnotationRefName: name}
	index, err := json.Marshal(map[string]any{"schemaVersion": 2, "manifests": []any{manifest}})
	Must(t, err)
	files := map[string]string{v1.ImageLayoutFile: `{"imageLayoutVersion":"1.0.0"}`, v1.ImageIndexFile: string(index)}
	for d, data := range blobs {
		files["blobs/sha256/"+d.Encoded()] = string(data)
	}
	return File(t, "image.tar", string(Tar(t, files)))
}
