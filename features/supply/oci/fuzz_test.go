package oci

import (
	"maps"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/archive"
)

const (
	sampleManifest    = `{"schemaVersion":2,"config":{"digest":"$L","size":5},"layers":[{"digest":"$L","size":5}]}`
	sampleIndex       = `{"schemaVersion":2,"manifests":[{"digest":"$A"}]}`
	sampleReferrer    = `{"schemaVersion":2,"config":{"digest":"$L","size":5},"subject":{"digest":"$A"}}`
	sampleEntry       = `{"digest":"$A","annotations":{"io.containerd.image.name":"web:1"}}`
	sampleConfig      = `{"rootfs":{"diff_ids":["$L"]}}`
	sampleDockerEntry = `{"Config":"A","Layers":["L"],"RepoTags":["web:1"]}`
)

// buildArchive returns an archive with a layer L and the blobs A and B, each stored under its letter and its digest.
// $L, $A and $B stand for those digests, so a mutated blob still verifies. An index that is an array selects the docker
// save format.
func buildArchive(index, a, b string) archive.Tree {
	tree, texts := archive.Tree{}, []string{"layer", a, b, index}
	for i, name := range []string{"L", "A", "B"} {
		sum, file := digest.FromString(texts[i]), archive.Bytes([]byte(texts[i]))
		tree[name], tree[blobPath(sum)] = file, file
		for j := i + 1; j < len(texts); j++ {
			texts[j] = strings.ReplaceAll(texts[j], "$"+name, sum.String())
		}
	}
	name := "index.json"
	if strings.HasPrefix(index, "[") {
		name = "manifest.json"
	}
	tree[name] = archive.Bytes([]byte(texts[3]))
	return tree
}

func indexOf(entries string) string { return `{"manifests":[` + entries + `]}` }

func readWithAttachments(tree archive.Tree) ([]Image, error) {
	images, err := Read(tree)
	if err != nil {
		return nil, err
	}
	attachments, err := Attachments(tree, images)
	return append(images, attachments...), err
}

// FuzzImageArchive checks that each accepted image has blobs that match their digests, and is complete without the
// rest of the archive.
func FuzzImageArchive(f *testing.F) {
	for _, seed := range [][3]string{
		{indexOf(sampleEntry + `,{"digest":"$B"}`), sampleManifest, sampleReferrer},
		{indexOf(strings.ReplaceAll(sampleEntry, "$A", "$B")), sampleManifest, sampleIndex},
		{"[" + sampleDockerEntry + "]", sampleConfig, ""},
	} {
		if _, err := readWithAttachments(buildArchive(seed[0], seed[1], seed[2])); err != nil {
			f.Fatalf("the seed %q is refused: %v", seed, err)
		}
		f.Add(seed[0], seed[1], seed[2])
	}
	f.Fuzz(func(t *testing.T, index, a, b string) {
		images, err := readWithAttachments(buildArchive(index, a, b))
		if err != nil {
			return
		}
		if len(images) == 0 {
			t.Fatal("got neither an image nor an error")
		}
		for _, image := range images {
			blobs, sizes := archive.Tree{}, map[digest.Digest]int64{}
			for want, file := range image.Parts {
				if got, err := file.Digest(); got != want {
					t.Fatalf("%s: got a blob with digest %s and error %v, want %s", image.Name, got, err, want)
				}
				blobs[blobPath(want)], sizes[want] = file, file.Size
			}
			if got, err := Parts(newLayout(blobs), image.Root); err != nil || !maps.Equal(got, sizes) {
				t.Errorf("%s on its own: got the blobs %v and error %v, want %v", image.Name, got, err, sizes)
			}
		}
	})
}
