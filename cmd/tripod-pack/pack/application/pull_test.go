package application

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
)

// startFakeRegistry starts a fake registry that serves tags and blobs to the user "me", and returns its address.
func startFakeRegistry(t *testing.T, blobs pt.Blobs, tags map[string]v1.Descriptor) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if user, password, _ := q.BasicAuth(); user != "me" || password != "right" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		d := v1.Descriptor{MediaType: v1.MediaTypeImageManifest, Digest: digest.Digest(path.Base(q.URL.Path))}
		for tag, tagged := range tags {
			if tag == path.Base(q.URL.Path) || tagged.Digest == d.Digest {
				d = tagged
				break
			}
		}
		data, ok := blobs[d.Digest]
		if !ok {
			http.NotFound(w, q)
			return
		}
		w.Header().Set("Content-Type", d.MediaType)
		w.Header().Set("Content-Length", strconv.Itoa(len(data)))
		w.Header().Set("Docker-Content-Digest", d.Digest.String())
		_, _ = w.Write(data)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestMake_PullsImages(t *testing.T) {
	blobs, byArch := pt.Blobs{}, map[string]v1.Descriptor{}
	for _, a := range []string{"amd64", "arm64", "s390x"} {
		m := blobs.Image(t, "a program for "+a)
		m.Platform = &v1.Platform{OS: "linux", Architecture: a}
		byArch[a] = m
	}
	index := func(of ...v1.Descriptor) v1.Descriptor {
		return blobs.Add(t, v1.MediaTypeImageIndex, map[string]any{"schemaVersion": 2, "mediaType": v1.MediaTypeImageIndex, "manifests": of})
	}
	all, changed := index(byArch["amd64"], byArch["arm64"], byArch["s390x"]), blobs.Image(t, "changed")
	blobs[changed.Digest][5] ^= 1
	host := startFakeRegistry(t, blobs, map[string]v1.Descriptor{"1": all, "mainframe": index(byArch["s390x"]), "changed": changed})
	login := func(password string) {
		t.Setenv("DOCKER_CONFIG", pt.Dir(t, map[string]string{"config.json": fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, host, base64.StdEncoding.EncodeToString([]byte("me:"+password)))}))
	}
	recipe := func(image string, only ...string) Recipe {
		return Recipe{Source: pt.File(t, "app.yaml", pod(host+image)), Pull: true, Architectures: only}
	}

	_, err := tryBuildPackage(t, recipe("/web:1"))
	pt.Refused(t, err, host+"/web:1 of Pod web", "docker login "+host)
	login("wrong")
	_, err = tryBuildPackage(t, recipe("/web:1"))
	pt.Refused(t, err, "docker login "+host)
	login("right")
	for image, want := range map[string]string{"/web:2": "not found", "/web:mainframe": "not built for Linux on amd64 or arm64", "/web:changed": "mismatch"} {
		_, err = tryBuildPackage(t, recipe(image))
		pt.Refused(t, err, host+image, want)
	}

	for image, only := range map[string][]string{"/web:1": nil, "/web@" + all.Digest.String(): {"arm64"}} {
		m := build(t, recipe(image, only...))
		got := m.images(t)[0]
		if got.Name != host+image || got.Root != all.Digest {
			t.Errorf("got %s as %s, want %s as %s", got.Root, got.Name, all.Digest, image)
		}
		for a, want := range map[string]bool{"amd64": only == nil, "arm64": true, "s390x": false} {
			if _, has := got.Blobs[byArch[a].Digest]; has != want {
				t.Errorf("%s pulled for %q: contains %s: got %v, want %v", image, only, a, has, want)
			}
		}
		if pt.Read(t, m.file) != pt.Read(t, build(t, recipe(image, only...)).file) {
			t.Errorf("a second build with %s differs, want identical bytes", image)
		}
	}
}
