package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/oci"
)

func (q request) replyCreated(kind string, d digest.Digest) {
	q.w.Header().Set("Location", Path+q.path+"/"+kind+"/"+d.String())
	q.w.Header().Set("Docker-Content-Digest", d.String())
	q.w.WriteHeader(http.StatusCreated)
}

func (q request) setUploadHeaders(u *supply.Upload) {
	q.w.Header().Set("Location", Path+q.path+"/blobs/uploads/"+u.ID)
	q.w.Header().Set("Range", fmt.Sprintf("0-%d", max(u.Size()-1, 0)))
}

// serveUpload handles monolithic and chunked blob uploads. The blob is not replicated until a manifest references it.
func (s *Server) serveUpload(q request) (err error) {
	blobStore, query := s.Keeper.Shelf, q.URL.Query()
	var u *supply.Upload
	if q.Method == http.MethodPost && q.reference == "" {
		if d := digest.Digest(query.Get("mount")); d != "" {
			c, err := s.Keeper.Catalog()
			if err != nil {
				return err
			}
			if s.isBlobExposed(c, d) {
				if _, ok := blobStore.Retain(d); ok {
					blobStore.MarkPushed(d)
					q.replyCreated("blobs", d)
					return nil
				}
			}
		}
		if u, err = blobStore.Begin(); err != nil {
			return err
		}
	} else if u = blobStore.Resume(q.reference); u == nil {
		return apiErrorf(http.StatusNotFound, "BLOB_UPLOAD_UNKNOWN", "this peer has no such upload: restart the upload")
	}
	defer u.Pause()
	switch q.Method {
	case http.MethodDelete:
		u.Cancel()
		q.w.WriteHeader(http.StatusNoContent)
		return nil
	case http.MethodGet, http.MethodHead:
		q.setUploadHeaders(u)
		q.w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if from, _, ok := strings.Cut(strings.TrimPrefix(q.Header.Get("Content-Range"), "bytes "), "-"); ok && from != strconv.FormatInt(u.Size(), 10) {
		q.setUploadHeaders(u)
		return apiErrorf(http.StatusRequestedRangeNotSatisfiable, "BLOB_UPLOAD_INVALID", "the upload has %d bytes, but this chunk starts at %.20s", u.Size(), from)
	}
	if err := u.Append(q.Body); err != nil {
		if errors.Is(err, supply.ErrFull) {
			u.Cancel()
		}
		return err
	}
	d := digest.Digest(query.Get("digest"))
	if d == "" && q.Method != http.MethodPut {
		q.setUploadHeaders(u)
		q.w.WriteHeader(http.StatusAccepted)
		return nil
	}
	defer u.Cancel()
	if err := u.Finish(d); err != nil {
		return err
	}
	blobStore.MarkPushed(d)
	q.replyCreated("blobs", d)
	return nil
}

// pendingManifest overlays a manifest that is not stored yet on the stored blobs, so that a rejected manifest leaves
// nothing behind.
type pendingManifest struct {
	exposedBlobs
	digest  digest.Digest
	content []byte
}

func (p pendingManifest) Manifest(d digest.Digest) ([]byte, error) {
	if d == p.digest {
		return p.content, nil
	}
	return p.exposedBlobs.Manifest(d)
}

// putManifest adds an image made of previously uploaded blobs. It responds once a quorum of peers has the image.
func (s *Server) putManifest(q request) error {
	b, err := io.ReadAll(io.LimitReader(q.Body, oci.LargestManifest+1))
	if err != nil {
		return err
	}
	if len(b) > oci.LargestManifest {
		return apiErrorf(http.StatusRequestEntityTooLarge, "MANIFEST_INVALID", "the manifest exceeds the limit of %d MiB", oci.LargestManifest>>20)
	}
	i := supply.Item{Name: q.imageReference(), Root: digest.FromBytes(b), Source: supply.Pushed, Provenance: supply.Provenance{Unsigned: true}}
	if _, err := oci.Name(i.Name); err != nil {
		return apiErrorf(http.StatusBadRequest, "NAME_INVALID", "%w", err)
	}
	claimed := digest.Digest(q.URL.Query().Get("digest")) // chooses the algorithm for a tag
	if strings.Contains(q.reference, ":") {
		claimed = digest.Digest(q.reference)
	}
	if claimed != "" {
		if oci.Valid(claimed) != nil || claimed.Algorithm().FromBytes(b) != claimed {
			return fmt.Errorf("%.160s: %w", claimed, supply.ErrDigestMismatch)
		}
		i.Root = claimed
	}
	c, err := s.Keeper.Fresh(q.Context())
	if err != nil {
		return err
	}
	if i.Blobs, err = oci.Parts(pendingManifest{s.exposedBlobs(q.Context(), c), i.Root, b}, i.Root); errors.Is(err, fs.ErrNotExist) {
		return apiErrorf(http.StatusBadRequest, "MANIFEST_BLOB_UNKNOWN", "%s: %w", i.Name, err)
	} else if err != nil {
		return apiErrorf(http.StatusBadRequest, "MANIFEST_INVALID", "%s: %w", i.Name, err)
	}
	if err := s.checkPush(q.Context(), c, i); err != nil {
		if errors.Is(err, supply.ErrProtected) {
			s.Log.Warn("refused a push", "by", s.User(q.Request), "err", err)
		}
		return err
	}
	if err := s.Keeper.Shelf.Put(i.Root, bytes.NewReader(b)); err != nil {
		return err
	}
	i.Subject, _ = oci.Referrer(b)
	if err := s.Keeper.Add(q.Context(), i); err != nil {
		return err
	}
	if i.Subject != "" { // tells the client that it need not maintain a referrers tag
		q.w.Header().Set("OCI-Subject", i.Subject.String())
	}
	s.Log.Info("an image was pushed", "image", i.Name, "digest", i.Root, "by", s.User(q.Request))
	q.replyCreated("manifests", i.Root)
	return nil
}

// checkPush runs before the manifest is stored. The catalog repeats its own part when it is changed.
func (s *Server) checkPush(ctx context.Context, c *supply.Catalog, i supply.Item) error {
	if err := c.CheckPush(i); err != nil || s.CheckPush == nil {
		return err
	}
	return s.CheckPush(ctx, c, i)
}
