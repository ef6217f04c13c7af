package registry

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// setNextPageLink tells the client how to ask for the entries after last.
func setNextPageLink(w http.ResponseWriter, r *http.Request, last string) {
	query := r.URL.Query()
	query.Set("last", last)
	w.Header().Set("Link", "<"+r.URL.EscapedPath()+"?"+query.Encode()+`>; rel="next"`)
}

// paginate returns, in sorted order, the names that the parameters n and last of a request select. The result is never nil.
func paginate(w http.ResponseWriter, r *http.Request, all map[string]bool) []string {
	query := r.URL.Query()
	last := query.Get("last")
	names := slices.DeleteFunc(slices.AppendSeq([]string{}, maps.Keys(all)), func(name string) bool { return name <= last })
	slices.Sort(names)
	if n, err := strconv.Atoi(query.Get("n")); err == nil && n >= 0 && n < len(names) {
		if names = names[:n]; n > 0 {
			setNextPageLink(w, r, names[n-1])
		}
	}
	return names
}

// serveCatalog lists the repositories, each with its registry.
func (s *Server) serveCatalog(w http.ResponseWriter, r *http.Request) error {
	c, err := s.Keeper.Fresh(r.Context())
	if err != nil {
		return err
	}
	repositories := map[string]bool{}
	for name, i := range c.Items {
		if !i.IsPackage() {
			repositories[oci.Repository(name)] = true
		}
	}
	writeJSON(w, http.StatusOK, map[string]any{"repositories": paginate(w, r, repositories)})
	return nil
}

func (s *Server) serveTags(q request) error {
	c, err := s.Keeper.Fresh(q.Context())
	if err != nil {
		return err
	}
	known, tags := false, map[string]bool{}
	for name := range c.Items {
		if strings.HasPrefix(name, q.repository) && oci.Repository(name) == q.repository {
			known = true
			if tag := oci.Tag(name); tag != "" {
				tags[tag] = true
			}
		}
	}
	if !known {
		return apiErrorf(http.StatusNotFound, "NAME_UNKNOWN", "the supply has no images in repository %s", q.repository)
	}
	writeJSON(q.w, http.StatusOK, map[string]any{"name": q.path, "tags": paginate(q.w, q.Request, tags)})
	return nil
}

// serveReferrers lists the manifests of a repository that have the given subject. The subject itself need not exist.
func (s *Server) serveReferrers(q request) error {
	subject := digest.Digest(q.reference)
	if err := oci.Valid(subject); err != nil {
		return apiErrorf(http.StatusBadRequest, "DIGEST_INVALID", "%w", err)
	}
	c, err := s.Keeper.Fresh(q.Context())
	if err != nil {
		return err
	}
	query := q.URL.Query()
	artifactType := query.Get("artifactType")
	index := v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageIndex, Manifests: []v1.Descriptor{}}
	read, last := 0, query.Get("last")
	for _, d := range c.Referrers(q.repository, subject) {
		if d.String() <= last {
			continue
		}
		if read > oci.LargestManifest/2 { // bounds the work of one request and the size of its answer
			setNextPageLink(q.w, q.Request, last)
			break
		}
		manifest, err := s.exposedBlobs(q.Context(), c).Manifest(d)
		if err != nil {
			// Not 404, which tells a client that the registry has no referrers API.
			return apiErrorf(http.StatusServiceUnavailable, "MANIFEST_UNKNOWN", "read referrer %s: %w", d, err)
		}
		read, last = read+len(manifest), d.String()
		if of, entry := oci.Referrer(manifest); of == subject && (artifactType == "" || entry.ArtifactType == artifactType) {
			entry.Digest = d
			index.Manifests = append(index.Manifests, entry)
		}
	}
	if artifactType != "" {
		q.w.Header().Set("OCI-Filters-Applied", "artifactType")
	}
	writeJSONWithMediaType(q.w, http.StatusOK, v1.MediaTypeImageIndex, index)
	return nil
}
