package intake

import (
	"context"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	"github.com/tripod-cluster/tripod/features/supply/bundle/updatebundle"
)

// signatureVerifier follows the hashes from a submission's Release files to its items, and sets the items' signers.
type signatureVerifier struct {
	blobs        *supply.BlobStore
	signerByFile map[digest.Digest]supply.Signer
	itemsByRoot  map[digest.Digest][]*supply.Item
}

// newSignatureVerifier verifies the Release files, and discards any signer that the client has named.
func newSignatureVerifier(blobs *supply.BlobStore, keys []signingkeys.Key, request submission) signatureVerifier {
	v := signatureVerifier{blobs, map[digest.Digest]supply.Signer{}, map[digest.Digest][]*supply.Item{}}
	for n := range request.Items {
		i := &request.Items[n]
		if i.Signer = (supply.Signer{}); !i.Unsigned {
			v.itemsByRoot[i.Root] = append(v.itemsByRoot[i.Root], i)
		}
	}
	for _, key := range slices.Backward(keys) { // the key with the widest scope comes last, and wins
		for _, release := range request.Releases {
			if text, _, err := release.verify(key.Keyring); err == nil {
				for _, f := range apt.Files(text) {
					v.signerByFile[sha256(f.SHA256)] = key.Signer
				}
			}
		}
	}
	return v
}

func (r releaseSignature) verify(keys apt.Keyring) (text apt.Paragraph, signer string, err error) {
	if r.Detached == nil {
		return keys.Open(r.Text)
	}
	signer, err = keys.Check(r.Text, r.Detached)
	return apt.Paragraph(r.Text), signer, err
}

func (v signatureVerifier) verify(ctx context.Context, files []submittedFile, inline io.Reader) error {
	for _, f := range files {
		if err := v.verifyFile(ctx, f, inline); err != nil {
			return fmt.Errorf("verify %s: %w", f.Name, err)
		}
	}
	return nil
}

func (v signatureVerifier) verifyFile(ctx context.Context, file submittedFile, inline io.Reader) error {
	batch := Batch{Opened: archive.Opened{Reserve: supply.Reserve}}
	defer batch.Close()
	var parts []archive.File
	var readers []io.Reader
	for _, s := range file.Segments {
		if s.Blob == "" {
			part, err := batch.Spool(io.LimitReader(inline, s.Size))
			if err != nil {
				return err
			}
			parts, readers = append(parts, part), append(readers, part.Reader())
			continue
		}
		blob, err := v.blobs.Open(s.Blob)
		if err != nil {
			return fmt.Errorf("blob %s: %w", s.Blob, err)
		}
		defer blob.Close()
		parts, readers = append(parts, archive.File{ReaderAt: blob, Size: blob.Size()}), append(readers, blob)
	}
	// A sequential read makes the store delete a corrupt blob, so that the next attempt uploads it again.
	sum, err := digest.FromReader(io.MultiReader(readers...))
	if err != nil {
		return fmt.Errorf("%w: run this command again", err)
	}
	signer, signed := v.signerByFile[sum]
	if !signed {
		return nil
	}
	content := updatebundle.Concatenate(parts...)
	if isArchive(file.Name) {
		err := batch.addImageArchive(content)
		for _, image := range batch.Items {
			v.attribute(image.Root, signer, func(i *supply.Item) bool {
				return !i.IsPackage() && i.Name == image.Name && i.Subject == image.Subject && maps.Equal(i.Blobs, image.Blobs)
			})
		}
		return err
	}
	if ext := path.Ext(file.Name); slices.Contains(indexCompressions, ext) {
		if content, err = batch.decompress(ctx, content, ext); err != nil {
			return err
		}
	}
	for p, err := range apt.Paragraphs(content.Reader()) {
		if err != nil {
			return err
		}
		v.attribute(sha256(p.Get("SHA256")), signer, func(i *supply.Item) bool { return i.IsPackage() && i.Control == p.WithoutIndexFields() })
	}
	return nil
}

// attribute sets the signer of the matching items, unless they have one with a wider scope.
func (v signatureVerifier) attribute(root digest.Digest, signer supply.Signer, matches func(*supply.Item) bool) {
	for _, i := range v.itemsByRoot[root] {
		if signer.Scope.Includes(i.Signer.Scope) && matches(i) {
			i.Signer = signer
		}
	}
}
