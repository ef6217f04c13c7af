//go:build system

package examples

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/test/fleet"
)

var foreignArchitecture = map[string]string{"amd64": "arm64", "arm64": "amd64"}[runtime.GOARCH]

// A fakeRegistry serves one image for two architectures on loopback, under every name.
type fakeRegistry struct {
	*httptest.Server
	manifests map[string]v1.Descriptor // by architecture
	requests  atomic.Int64
}

// startFakeRegistry starts a registry and makes it the only one that the build scripts know.
func startFakeRegistry(t *testing.T) *fakeRegistry {
	r, blobs := &fakeRegistry{manifests: map[string]v1.Descriptor{}}, pt.Blobs{}
	for _, architecture := range []string{"amd64", "arm64"} {
		manifest := blobs.Image(t, "a program for "+architecture)
		manifest.Platform = &v1.Platform{OS: "linux", Architecture: architecture}
		r.manifests[architecture] = manifest
	}
	index := blobs.Add(t, v1.MediaTypeImageIndex, map[string]any{
		"schemaVersion": 2, "mediaType": v1.MediaTypeImageIndex, "manifests": []v1.Descriptor{r.manifests["amd64"], r.manifests["arm64"]},
	})
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		r.requests.Add(1)
		blob := v1.Descriptor{MediaType: v1.MediaTypeImageManifest, Digest: digest.Digest(path.Base(request.URL.Path))}
		if blobs[blob.Digest] == nil || blob.Digest == index.Digest {
			blob = index
		}
		w.Header().Set("Content-Type", blob.MediaType)
		w.Header().Set("Content-Length", strconv.Itoa(len(blobs[blob.Digest])))
		w.Header().Set("Docker-Content-Digest", blob.Digest.String())
		_, _ = w.Write(blobs[blob.Digest])
	}))
	t.Cleanup(r.Close)
	t.Setenv("IMAGE_REGISTRY", r.Listener.Addr().String())
	t.Setenv("IMAGE_SOURCE", "")
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	return r
}

// runScript runs a script of the examples directory, and returns all that it printed.
func runScript(name string, args ...string) (string, error) {
	out, err := exec.Command(filepath.Join(fleet.Top(), "examples", name), args...).CombinedOutput()
	return string(out), err
}

// hideMicromamba leaves only the programs of Debian's packages on the path.
func hideMicromamba(t *testing.T) {
	dir := t.TempDir()
	pt.Run(t, "sh", "-ec", `ln -s /usr/bin/* "$0"; rm -f "$0/micromamba"`, dir)
	t.Setenv("PATH", dir)
}

func TestBuild_PullsOfficialImagesOnce(t *testing.T) {
	registry, dir := startFakeRegistry(t), t.TempDir()
	t.Setenv("TRIPOD_CACHE", t.TempDir())
	for _, version := range []string{"1", "2"} {
		if out, err := runScript("build-packages", version, dir, "ingress,prometheus"); err != nil {
			t.Fatalf("version %s: %v\n%s", version, err, out)
		}
		registry.Close() // The second build must find the images in the cache.
	}
	if files, err := os.ReadDir(dir); len(files) != 2 {
		t.Errorf("got files %v (%v), want only the two newest packages", files, err)
	}
	for name, repository := range map[string]string{"ingress": "/library/traefik:v", "prometheus": "/prom/prometheus:v"} {
		contents := pt.Run(t, "dpkg-deb", "--fsys-tarfile", dir+"/tripod-"+name+"_2_all.deb")
		for _, want := range []string{"image: " + os.Getenv("IMAGE_REGISTRY") + repository, "blobs/sha256/" + registry.manifests[runtime.GOARCH].Digest.Encoded()} {
			if !strings.Contains(contents, want) {
				t.Errorf("tripod-%s does not contain %q", name, want)
			}
		}
	}
}

func TestBuild_PullsOnlyTheRequestedArchitecture(t *testing.T) {
	registry, dir := startFakeRegistry(t), t.TempDir()
	t.Setenv("TRIPOD_CACHE", t.TempDir())
	for requested := range registry.manifests {
		t.Setenv("IMAGE_ARCH", requested)
		if out, err := runScript("build-packages", "1", dir, "ingress"); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		contents := pt.Run(t, "dpkg-deb", "--fsys-tarfile", dir+"/tripod-ingress_1_all.deb")
		for architecture, manifest := range registry.manifests {
			if got, want := strings.Contains(contents, "blobs/sha256/"+manifest.Digest.Encoded()), architecture == requested; got != want {
				t.Errorf("the package for %s has the image for %s: got %t, want %t", requested, architecture, got, want)
			}
		}
	}
}

func TestBuild_UsesPackagesWhenTheRegistryIsDown(t *testing.T) {
	startFakeRegistry(t).Close()
	if out, err := runScript("fetch-image", "prometheus"); err != nil || !strings.Contains(out, "cannot pull") || !strings.Contains(out, "using the image tripod.local/") {
		t.Errorf("got %v\n%s\nwant a warning and the image from Debian's package", err, out)
	}
}

func TestBuild_PreferringPackagesContactsNoRegistry(t *testing.T) {
	registry := startFakeRegistry(t)
	t.Setenv("IMAGE_SOURCE", "packages,registry")
	if out, err := runScript("fetch-image", "prometheus"); err != nil || registry.requests.Load() != 0 {
		t.Errorf("got %v after %d requests, want success without any\n%s", err, registry.requests.Load(), out)
	}
}

func TestBuild_PullsTraefikWithoutMicromamba(t *testing.T) {
	startFakeRegistry(t)
	hideMicromamba(t)
	t.Setenv("TRIPOD_CACHE", t.TempDir())
	t.Setenv("IMAGE_SOURCE", "packages,registry")
	if out, err := runScript("fetch-image", "traefik"); err != nil || !strings.Contains(out, "using the image "+os.Getenv("IMAGE_REGISTRY")) {
		t.Errorf("got %v\n%s\nwant the registry's image", err, out)
	}
}

func TestBuild_RefusesWithTheNextStep(t *testing.T) {
	startFakeRegistry(t).Close()
	hideMicromamba(t)
	t.Setenv("TRIPOD_CACHE", t.TempDir())
	for _, c := range []struct{ names, source, architecture, want string }{
		{"ingress,grafana", "", "", `unknown application "grafana": choose`},
		{",", "", "", "no application is named"},
		{"ingress", "debian", "", "set it to registry, packages"},
		{"ingress", "registry", "", "set IMAGE_REGISTRY"},
		{"ingress", "packages", "", "install micromamba"},
		{"prometheus", "packages", foreignArchitecture, "build on " + foreignArchitecture},
	} {
		t.Setenv("IMAGE_SOURCE", c.source)
		t.Setenv("IMAGE_ARCH", c.architecture)
		dir := t.TempDir()
		if out, err := runScript("build-packages", "1", dir, c.names); err == nil || !strings.Contains(out, c.want) {
			t.Errorf("%+v: got %v\n%s", c, err, out)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
			t.Errorf("%+v: got files %v (%v), want none", c, files, err)
		}
	}
}

func TestBuild_AlertRulesPassTheirTests(t *testing.T) {
	pt.Run(t, "sh", "-ec", `cd "$1"
		FETCH_RELEASE=bookworm "$0/packaging/fetch-debs" none . prometheus
		dpkg-deb -x prometheus_*.deb .
		usr/bin/promtool test rules "$0/examples/prometheus/rules_test.yaml"`, fleet.Top(), t.TempDir())
}
