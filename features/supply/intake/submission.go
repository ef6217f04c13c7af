package intake

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	"github.com/tripod-cluster/tripod/features/supply/bundle/updatebundle"
)

// submission is the JSON object that begins a request to supply.AddVerifiedRoute. It has the items, and everything that
// the server needs to verify their signatures. The bytes of all inline segments follow it directly, in order.
type submission struct {
	Items    []supply.Item      `json:"items"`
	Releases []releaseSignature `json:"releases"`
	Files    []submittedFile    `json:"files"`
}

// releaseSignature is an InRelease file, or a Release file with its detached signature.
type releaseSignature struct {
	Text     []byte `json:"text"`
	Detached []byte `json:"detached,omitempty"`
}

// submittedFile is a Packages index or an image archive that a Release file lists.
type submittedFile struct {
	Name     string    `json:"name"`
	Segments []segment `json:"segments"`
}

// segment is a part of a file. An archive refers to the layers in the blob store, so that they are not stored twice.
type segment struct {
	Blob digest.Digest `json:"blob,omitempty"` // empty for an inline segment
	Size int64         `json:"size"`
}

// namedFile is the content of a submittedFile.
type namedFile struct {
	name string
	archive.File
}

// TrustHostKeys adds the keys that a peer trusts, and returns them. Unreadable key files are reported as by Trust.
func (d *Batch) TrustHostKeys(store signingkeys.Store) (trusted []signingkeys.Key) {
	keys, err := store.ListWithRevoked()
	if err != nil {
		d.signatureHints = append(d.signatureHints, err)
	}
	for _, key := range keys {
		if key.Revoked {
			d.revokedKeys = append(d.revokedKeys, key)
			continue
		}
		d.Keys.Merge(key.Keyring)
		trusted = append(trusted, key)
	}
	return trusted
}

// Submit asks the peer to verify the batch's items and add them. The caller must have pushed their blobs.
func (d *Batch) Submit(ctx context.Context, client supply.Client) error {
	sizes := map[digest.Digest]int64{}
	for _, i := range d.Items {
		maps.Copy(sizes, i.Blobs)
	}
	finder, request := updatebundle.NewFinder(sizes), submission{Items: d.Items, Releases: d.releases}
	var inline []io.Reader
	for _, f := range d.listedFiles {
		blobs, err := finder.Find(f.File)
		if err != nil {
			return err
		}
		file, offset := submittedFile{Name: f.name}, int64(0)
		addInline := func(end int64) {
			file.Segments = append(file.Segments, segment{Size: end - offset})
			inline = append(inline, io.NewSectionReader(f, offset, end-offset))
		}
		for _, blob := range blobs {
			addInline(blob.Offset)
			file.Segments, offset = append(file.Segments, segment{blob.Digest, blob.Size}), blob.Offset+blob.Size
		}
		addInline(f.Size)
		request.Files = append(request.Files, file)
	}
	header, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return client.AddVerified(ctx, io.MultiReader(bytes.NewReader(header), io.MultiReader(inline...)))
}
