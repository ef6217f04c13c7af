package registry

import (
	"net/http"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/oci"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
)

// requestWantStatus makes a request and checks its status.
func requestWantStatus(t *testing.T, want int, method, url, body string) (http.Header, string) {
	t.Helper()
	resp, text := doRequest(t, method, url, body)
	if resp.StatusCode != want {
		t.Errorf("%s %s: got %s %.200s, want %d", method, url, resp.Status, text, want)
	}
	return resp.Header, text
}

func TestBlobs_OfPackagesAreNotExposed(t *testing.T) {
	const content = "a package with Secrets"
	p, image, d := st.Peers(t, 1, 1<<20)[0], st.NewImage(t, []byte("layer")), digest.FromString(content)
	st.Must(t, p.Add(t.Context(), image.Item(t, p, "tripod.local/a:1")))
	url := startRegistry(t, p) + Path + "a/"
	wrapper := st.JSON(t, oci.Manifest{SchemaVersion: 2, Config: &image.Config, Layers: []v1.Descriptor{{Digest: d, Size: int64(len(content))}}})
	check := func(t *testing.T) {
		requestWantStatus(t, http.StatusNotFound, "GET", url+"blobs/"+d.String(), "")
		requestWantStatus(t, http.StatusNotFound, "HEAD", url+"blobs/"+d.String(), "")
		requestWantStatus(t, http.StatusAccepted, "POST", url+"blobs/uploads/?mount="+d.String(), "")
		requestWantStatus(t, http.StatusBadRequest, "PUT", url+"manifests/wrapper", string(wrapper))
		requestWantStatus(t, http.StatusOK, "GET", url+"blobs/"+image.Layer.Digest.String(), "")
	}
	st.Must(t, p.Shelf.Put(d, strings.NewReader(content)))
	t.Run("while it is being added", check)
	st.Must(t, p.Add(t.Context(), supply.Item{Name: "shop_1_all", Root: d, Blobs: map[digest.Digest]int64{d: int64(len(content))},
		Control: "Package: shop\nVersion: 1\nArchitecture: all\nTripod-Application: kubernetes 1.37\n"}))
	t.Run("in the catalog", check)
	_, err := p.Remove(t.Context(), "shop")
	st.Must(t, err)
	t.Run("after its removal", check)
}

func TestPush_NamespaceParameterCannotChangeRepository(t *testing.T) {
	p, image := st.Peers(t, 1, 1<<20)[0], st.NewImage(t, []byte("layer"))
	st.Must(t, p.Add(t.Context(), image.Item(t, p, "tripod.local/a:1")))
	url, manifest := startRegistry(t, p)+Path, string(image.Blobs[image.Root.Digest])
	requestWantStatus(t, http.StatusBadRequest, "PUT", url+"nginx/manifests/1?ns=docker.io", manifest)
	requestWantStatus(t, http.StatusNotFound, "GET", url+"library/nginx/manifests/1?ns=docker.io", "")
	requestWantStatus(t, http.StatusCreated, "PUT", url+"nginx/manifests/1?ns=192.0.2.10:6443", manifest)
}

func TestPush_RefusedManifestIsNotStored(t *testing.T) {
	p, image := st.Peers(t, 1, 1<<20)[0], st.NewImage(t, []byte("layer"))
	requestWantStatus(t, http.StatusBadRequest, "PUT", startRegistry(t, p)+Path+"a/manifests/1", string(image.Blobs[image.Root.Digest]))
	if used, _ := p.Shelf.Space(); used != 0 {
		t.Errorf("the shelf has %d bytes, want 0", used)
	}
}

func TestPush_WithSHA512(t *testing.T) {
	peers := st.Peers(t, 2, 1<<20)
	first, second := startRegistry(t, peers[0])+Path+"a/", startRegistry(t, peers[1])+Path+"a/"
	config := v1.Descriptor{Digest: "sha512:27c74670adb75075fad058d5ceaf7b20c4e7786c83bae8a32f626f9782af34c9a33c2046ef60fd2a7878d378e29fec851806bbd9a67878f3a9f1cda4830763fd", Size: 2}
	requestWantStatus(t, http.StatusBadRequest, "POST", first+"blobs/uploads/?digest="+config.Digest.String(), "[]")
	requestWantStatus(t, http.StatusCreated, "POST", first+"blobs/uploads/?digest="+config.Digest.String(), "{}")
	manifest := string(st.JSON(t, oci.Manifest{SchemaVersion: 2, Config: &config}))
	root := digest.SHA512.FromString(manifest).String()
	requestWantStatus(t, http.StatusCreated, "PUT", first+"manifests/"+root, manifest)
	for path, want := range map[string]string{"manifests/" + root: manifest, "blobs/" + config.Digest.String(): "{}"} {
		if _, got := requestWantStatus(t, http.StatusOK, "GET", second+path, ""); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}
