package registry

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/features/supply"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

func TestCatalog_ListsRepositoriesInPages(t *testing.T) {
	p, image := st.Peers(t, 1, 1<<20)[0], st.NewImage(t, []byte("layer"))
	url := startRegistry(t, p)
	page := func(path, want string) (next string) {
		t.Helper()
		header, got := requestWantStatus(t, http.StatusOK, "GET", url+path, "")
		if strings.TrimSpace(got) != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
		next, _, _ = strings.Cut(strings.TrimPrefix(header.Get("Link"), "<"), ">")
		return next
	}
	page(Path+"_catalog", `{"repositories":[]}`)
	for _, name := range []string{"tripod.local/b:1", "tripod.local/b:tags", "docker.io/library/a:1"} {
		st.Must(t, p.Add(t.Context(), image.Item(t, p, name)))
	}
	page(page(Path+"_catalog?n=1", `{"repositories":["docker.io/library/a"]}`), `{"repositories":["tripod.local/b"]}`)
	page(page(Path+"b/tags/list?n=1&ns=tripod.local", `{"name":"b","tags":["1"]}`), `{"name":"b","tags":["tags"]}`)
	requestWantStatus(t, http.StatusOK, "GET", url+Path+"b/manifests/tags", "") // a tag may be called like a route
}

func TestReferrers_ListsManifestsBySubject(t *testing.T) {
	p, image := st.Peers(t, 1, 1<<20)[0], st.NewImage(t, []byte("layer"))
	st.Must(t, p.Add(t.Context(), image.Item(t, p, "tripod.local/a:1")))
	url, subject := startRegistry(t, p)+Path, image.Root.Digest.String()
	referrer := func(artifactType string) string {
		return string(st.JSON(t, v1.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, ArtifactType: artifactType, Config: image.Config, Subject: &image.Root,
			Annotations: map[string]string{"of": artifactType}}))
	}
	signature := referrer("test/signature")
	if header, _ := requestWantStatus(t, http.StatusCreated, "PUT", url+"a/manifests/"+digest.FromString(signature).String(), signature); header.Get("OCI-Subject") != subject {
		t.Errorf("OCI-Subject is %q, want %s", header.Get("OCI-Subject"), subject)
	}
	// These stored items have no subjects, and a client has listed the referrers under a tag.
	sbom := referrer("test/sbom")
	listed := v1.Descriptor{Digest: digest.FromString(sbom), Size: int64(len(sbom))}
	st.Must(t, p.Shelf.Put(listed.Digest, strings.NewReader(sbom)))
	st.Must(t, p.Add(t.Context(), supply.Item{Name: "tripod.local/a@" + listed.Digest.String(), Root: listed.Digest, Blobs: map[digest.Digest]int64{listed.Digest: listed.Size}}))
	requestWantStatus(t, http.StatusCreated, "PUT", url+"a/manifests/sha256-"+image.Root.Digest.Encoded(),
		string(st.JSON(t, v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, Manifests: []v1.Descriptor{listed}})))

	for path, want := range map[string][]string{
		"a/referrers/" + subject:                             {"test/sbom", "test/signature"},
		"a/referrers/" + subject + "?artifactType=test/sbom": {"test/sbom"},
		"a/referrers/" + image.Layer.Digest.String():         nil,
		"other/referrers/" + subject:                         nil,
	} {
		header, text := requestWantStatus(t, http.StatusOK, "GET", url+path, "")
		var index v1.Index
		st.Must(t, json.Unmarshal([]byte(text), &index))
		var got []string
		for _, m := range index.Manifests {
			if got = append(got, m.ArtifactType); m.Digest != digest.FromString(referrer(m.ArtifactType)) || m.Annotations["of"] != m.ArtifactType || m.MediaType != v1.MediaTypeImageManifest {
				t.Errorf("%s: got the entry %+v, want the manifest's digest, annotations and media type", path, m)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) || index.Manifests == nil || header.Get("Content-Type") != v1.MediaTypeImageIndex {
			t.Errorf("%s: got %s as %s, want an index of %q", path, text, header.Get("Content-Type"), want)
		}
	}
	requestWantStatus(t, http.StatusBadRequest, "GET", url+"a/referrers/latest", "")
}
