package intake

import (
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestRead_LayoutWithSignaturesAndReferrers(t *testing.T) {
	image := st.NewImage(t, []byte("layer"))
	layout := image.Layout(t, "example.com/app:1")
	add := func(m v1.Manifest, name string) v1.Descriptor {
		m.SchemaVersion, m.Config = 2, image.Config
		b := st.JSON(t, m)
		layout["blobs/sha256/"+digest.FromBytes(b).Encoded()] = b
		return v1.Descriptor{Digest: digest.FromBytes(b), Size: int64(len(b)), Annotations: map[string]string{v1.AnnotationRefName: name}}
	}
	root := image.Root
	root.Annotations = map[string]string{v1.AnnotationRefName: "example.com/app:1"}
	signatureTag := "sha256-" + root.Digest.Encoded() + ".sig"
	sbom := add(v1.Manifest{Subject: &image.Root}, "")
	layout["index.json"] = st.JSON(t, v1.Index{Versioned: specs.Versioned{SchemaVersion: 2},
		Manifests: []v1.Descriptor{root, sbom, add(v1.Manifest{ArtifactType: "signature"}, signatureTag), add(v1.Manifest{ArtifactType: "unrelated"}, "")}})

	want := []string{"example.com/app:1", "example.com/app:" + signatureTag, "example.com/app@" + sbom.Digest.String()}
	if got, err := readItemNames(t, st.Dir(t, layout), true); !slices.Equal(strings.Fields(got), want) {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
}
