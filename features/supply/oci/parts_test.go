package oci

import (
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// countingBlobs holds manifests, and counts the requests for them.
type countingBlobs struct {
	manifests map[digest.Digest][]byte
	reads     int
}

func (c *countingBlobs) Size(digest.Digest) (int64, error) { return 0, fs.ErrNotExist }

func (c *countingBlobs) Manifest(d digest.Digest) ([]byte, error) {
	c.reads++
	if b, ok := c.manifests[d]; ok {
		return b, nil
	}
	return nil, fs.ErrNotExist
}

// addIndex adds an index that lists one child n times.
func (c *countingBlobs) addIndex(t *testing.T, child digest.Digest, n int) digest.Digest {
	b, err := json.Marshal(Manifest{SchemaVersion: 2, Manifests: slices.Repeat([]v1.Descriptor{{Digest: child}}, n)})
	if err != nil {
		t.Fatal(err)
	}
	c.manifests[digest.FromBytes(b)] = b
	return digest.FromBytes(b)
}

func TestParts_ReadsAMissingChildOnce(t *testing.T) {
	blobs, root := &countingBlobs{manifests: map[digest.Digest][]byte{}}, digest.FromString("missing")
	for range 3 {
		root = blobs.addIndex(t, root, 25)
	}
	if _, err := Parts(blobs, root); !errors.Is(err, fs.ErrNotExist) || blobs.reads != 4 {
		t.Errorf("got %v after %d reads, want a missing manifest after 4", err, blobs.reads)
	}
}

func TestParts_RefusesTooManyDescriptors(t *testing.T) {
	blobs := &countingBlobs{manifests: map[digest.Digest][]byte{}}
	if _, err := Parts(blobs, blobs.addIndex(t, digest.FromString("missing"), 20_001)); err == nil || !strings.Contains(err.Error(), "descriptors") || blobs.reads != 1 {
		t.Errorf("got %v after %d reads, want a refusal after 1", err, blobs.reads)
	}
}
