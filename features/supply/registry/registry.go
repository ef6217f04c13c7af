// Package registry is the built-in OCI registry. It serves the supply's images according to the distribution
// specification 1.1: pull, push, tags and referrers.
//
// It acts as a mirror of every registry, so images keep their original names. containerd passes the upstream registry
// as a parameter (?ns=docker.io), and other clients prefix the path with it (/v2/docker.io/library/nginx). A path
// without a registry belongs to oci.Local. The caller authorizes requests by path alone, so ?ns= is not allowed to
// redirect a write. Package blobs share the blob store with image blobs, but are never served here.
package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/features/supply/relay"
)

// Path is the URL prefix of the registry API.
const Path = "/v2/"

// Server is the registry of one peer.
type Server struct {
	Keeper *supply.Replicator
	// Port is the port on which peers serve the registry.
	Port int
	// Relay returns the URL prefix at which the requesting node relays blobs by digest, or "" if the client is not a
	// relaying node.
	Relay func(*http.Request) string
	// User returns the name of the requesting user, for logging.
	User func(*http.Request) string
	// CheckPush, if it is set, can refuse an image that the catalog would accept.
	CheckPush func(context.Context, *supply.Catalog, supply.Item) error
	Log       *slog.Logger

	chains relayChains
}

// apiError is an error with an HTTP status and an error code from the distribution specification.
type apiError struct {
	status int
	code   string
	error
}

func apiErrorf(status int, code, format string, args ...any) error {
	return apiError{status, code, fmt.Errorf(format, args...)}
}

// request is a parsed request for one repository.
type request struct {
	*http.Request
	w          http.ResponseWriter
	path       string // the repository as written in the URL
	repository string
	reference  string // digest, tag or upload ID
}

var routePattern = regexp.MustCompile(`^/v2/(.+)/(blobs/uploads|blobs|manifests|tags|referrers)/([^/]*)$`)

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
	err := s.serve(w, r)
	if err == nil {
		return
	}
	apiErr := apiError{supply.Code(err), "DENIED", err}
	if !errors.As(err, &apiErr) && errors.Is(err, supply.ErrDigestMismatch) {
		apiErr.code = "DIGEST_INVALID"
	}
	writeJSON(w, apiErr.status, map[string]any{"errors": []any{map[string]string{"code": apiErr.code, "message": apiErr.Error()}}})
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	writeJSONWithMediaType(w, status, "application/json", v)
}

func writeJSONWithMediaType(w http.ResponseWriter, status int, mediaType string, v any) {
	w.Header().Set("Content-Type", mediaType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) error {
	isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
	m := routePattern.FindStringSubmatch(r.URL.Path)
	switch {
	case isRead && r.URL.Path == Path:
		writeJSON(w, http.StatusOK, struct{}{})
		return nil
	case isRead && r.URL.Path == Path+"_catalog":
		return s.serveCatalog(w, r)
	case m == nil:
		return apiErrorf(http.StatusNotFound, "UNSUPPORTED", "unknown registry endpoint %s", r.URL.Path)
	}
	q := request{Request: r, w: w, path: m[1], repository: s.fullRepositoryName(m[1], r.URL.Query().Get("ns")), reference: m[3]}
	if !isRead && q.repository != oci.Pushed(q.path) {
		return apiErrorf(http.StatusBadRequest, "UNSUPPORTED", "?ns= is accepted only on reads: put the registry into the path, as in %s%s", Path, q.repository)
	}
	name, err := oci.Name(q.repository + ":x")
	if err != nil {
		return apiErrorf(http.StatusBadRequest, "NAME_INVALID", "%w", err)
	}
	q.repository = oci.Repository(name)
	switch kind := m[2]; {
	case kind == "blobs/uploads":
		return s.serveUpload(q)
	case kind == "blobs" && q.reference == "uploads":
		q.reference = ""
		return s.serveUpload(q)
	case kind == "referrers" && isRead:
		return s.serveReferrers(q)
	case kind == "blobs" && isRead:
		return s.serveBlob(q)
	case kind == "manifests" && isRead:
		return s.serveManifest(q)
	case kind == "manifests" && r.Method == http.MethodPut:
		return s.putManifest(q)
	case kind == "tags" && isRead && q.reference == "list":
		return s.serveTags(q)
	}
	return apiErrorf(http.StatusMethodNotAllowed, "UNSUPPORTED", "method %s is not supported on this endpoint; use `controld supply remove` to remove images", r.Method)
}

// fullRepositoryName returns the full repository name for a URL path and ?ns= value. A peer's own address does not count as an
// upstream registry, so pods can use the reference that an image was pushed with.
func (s *Server) fullRepositoryName(path, upstream string) string {
	if addr, err := netip.ParseAddrPort(upstream); upstream == "" || err == nil && int(addr.Port()) == s.Port {
		return oci.Pushed(path)
	}
	return upstream + "/" + path
}

func (q request) imageReference() string {
	if strings.Contains(q.reference, ":") {
		return q.repository + "@" + q.reference
	}
	return q.repository + ":" + q.reference
}

// isBlobExposed reports whether clients may use a blob: it is part of an image, or a client has just uploaded it. Any other
// stored blob may be an application package with Secrets, even one that the catalog does not currently list.
func (s *Server) isBlobExposed(c *supply.Catalog, d digest.Digest) bool {
	return c.IsImageBlob(d) || s.Keeper.Shelf.IsPushed(d)
}

// exposedBlobs implements oci.Blobs for the blobs that the registry exposes.
type exposedBlobs struct {
	open func(digest.Digest) (*supply.Blob, error)
}

func (s *Server) exposedBlobs(ctx context.Context, c *supply.Catalog) exposedBlobs {
	return exposedBlobs{func(d digest.Digest) (*supply.Blob, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if !s.isBlobExposed(c, d) {
			return nil, fs.ErrNotExist
		}
		return s.Keeper.Open(ctx, d)
	}}
}

func (s exposedBlobs) Size(d digest.Digest) (int64, error) {
	b, err := s.open(d)
	if err != nil {
		return 0, err
	}
	return b.Size(), b.Close()
}

func (s exposedBlobs) Manifest(d digest.Digest) ([]byte, error) {
	b, err := s.open(d)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	return io.ReadAll(io.LimitReader(b, oci.LargestManifest))
}

func (s *Server) serveManifest(q request) error {
	c, err := s.Keeper.Fresh(q.Context())
	if err != nil {
		return err
	}
	d, ok := c.Resolve(q.imageReference())
	if !ok {
		return apiErrorf(http.StatusNotFound, "MANIFEST_UNKNOWN", "the supply has no image %s: see `controld supply`", q.imageReference())
	}
	// New containers wait for this header, so it is also sent if the manifest cannot be read.
	h := q.w.Header()
	h.Set(relay.RestoredDigestHeader, "")
	if c.IsRestored(q.imageReference()) {
		h.Set(relay.RestoredDigestHeader, d.String())
	}
	b, err := s.exposedBlobs(q.Context(), c).Manifest(d)
	if err != nil {
		return err
	}
	m, err := oci.Parse(b)
	if err != nil {
		return apiErrorf(http.StatusNotFound, "MANIFEST_UNKNOWN", "%s: %w", q.imageReference(), err)
	}
	h.Set("Content-Type", m.MediaType)
	h.Set("Content-Length", strconv.Itoa(len(b)))
	h.Set("Docker-Content-Digest", d.String())
	_, _ = q.w.Write(b) // fails only if the client has disconnected
	return nil
}

func (s *Server) serveBlob(q request) error {
	d := digest.Digest(q.reference)
	c, err := s.Keeper.Catalog()
	if err != nil {
		return err
	}
	if !s.isBlobExposed(c, d) { // another peer may have added it a moment ago
		if c, err = s.Keeper.Fresh(q.Context()); err != nil {
			return err
		}
	}
	size, listed := c.Blobs[d], c.IsImageBlob(d)
	if q.Method == http.MethodHead && !listed && s.isBlobExposed(c, d) { // retain the blob, because a pushing client will now skip its upload
		s.Keeper.Shelf.Retain(d)
	}
	relayable := listed && d.Algorithm() == digest.SHA256 // nodes relay no other digests
	if from := q.Header.Get("Range"); relayable && q.Method == http.MethodGet && (from == "" || from == "bytes=0-") && size >= minRelayedBlobSize {
		if to := s.chains.joinChain(d, s.Relay(q.Request)); to != "" {
			http.Redirect(q.w, q.Request, to+d.String(), http.StatusTemporaryRedirect)
			return nil
		}
	}
	b, err := s.exposedBlobs(q.Context(), c).open(d)
	if errors.Is(err, fs.ErrNotExist) {
		return apiErrorf(http.StatusNotFound, "BLOB_UNKNOWN", "%.80s: %w", q.reference, err)
	}
	if err != nil {
		return err
	}
	q.w.Header().Set("Docker-Content-Digest", d.String())
	supply.Serve(q.w, q.Request, b)
	return nil
}
