package application

import (
	"maps"
	"slices"
	"strings"
	"testing"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/applications"
)

func TestPossibleImageReferences(t *testing.T) {
	sum := "sha256:" + strings.Repeat("a", 64)
	for name, c := range map[string]struct{ kind, spec, want string }{
		"repository, image and version": {"Policy", `{driver: {repository: example.com/gpu, image: driver, version: "5.1"}}`, "example.com/gpu/driver:5.1"},
		"digest as the version":         {"Policy", `{repository: example.com/gpu, image: driver, version: "` + sum + `"}`, "example.com/gpu/driver@" + sum},
		"version beside a tagged image": {"Server", `{image: "example.com/db:v3", version: "3"}`, "example.com/db:v3"},
		"name and numeric tag":          {"Server", `{image: {name: example.com/db, tag: 17}}`, "example.com/db:17"},
		"base image":                    {"Server", `{baseImage: example.com/db, version: v2}`, "example.com/db:v2"},
		"single word":                   {"Server", `{image: redis}`, "redis:latest"},
		"single word in a manifest":     {"Server", `{pod: "name: helper\nimage: busybox\nport: 80", json: '{"image": "redis"}'}`, "busybox:latest redis:latest"},
		"single word in an argument":    {"Server", `{args: ["--helper-image=busybox", "--image", "redis", "serve", "--pull-image=true"]}`, "busybox:latest redis:latest"},
		"single word in a variable":     {"Server", `{env: [{name: HELPER_IMAGE, value: busybox}]}`, "busybox:latest"},
		"prose":                         {"Server", `{help: "the image is small", note: "image: choose a small one"}`, ""},
		"map of images":                 {"Server", `{images: {cache: "redis:7", pullPolicy: Always}}`, "redis:7"},
		"list in an argument":           {"Server", `{args: ["--images=redis:7,nginx:1", "--db", "db:5432"]}`, "nginx:1 redis:7"},
		"related image":                 {"Server", `{env: [{name: RELATED_IMAGE_CACHE, value: "redis:7"}, {name: IMAGE_SERVER, value: "images:80"}]}`, "redis:7"},
		"embedded JSON":                 {"Server", `{config: '{"image": "redis:7", "listen": "db:5432"}'}`, "redis:7"},
		"hub in embedded values":        {"Server", `{values: '{"hub": "", "image": "pilot", "global": {"hub": "example.com/mesh", "tag": "1.2", "proxy": {"image": "proxyv2"}}}'}`, "example.com/mesh/pilot:1.2 example.com/mesh/proxyv2:1.2"},
		"hub and variant":               {"Server", `{values: '{"hub": "example.com", "tag": 1, "variant": "slim", "proxy": {"image": "proxyv2"}}'}`, "example.com/proxyv2:1-slim"},
		"URL":                           {"Server", `{url: "docker://example.com/disk:1", home: "https://example.com/a:b"}`, "example.com/disk:1"},
		"comment":                       {"Server", `{config: "# image: example.com/old:1\nport: 80"}`, ""},
		"Git repository":                {"Server", `{source: {repository: example.com/code, tag: v1}}`, ""},
		"default in a schema":           {"CustomResourceDefinition", `{versions: [{properties: {image: {default: "redis:7"}, default: {description: "such as example.com/a:1"}}}]}`, "redis:7"},
	} {
		objects, err := applications.Parse([]byte(manifest(c.kind, "x", "spec: "+c.spec)))
		pt.Must(t, err)
		names := slices.Sorted(maps.Keys(possibleImageReferences(objects)))
		if got := strings.ReplaceAll(strings.Join(names, " "), "docker.io/library/", ""); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestMake_NamesPossibleImagesWhenItFails(t *testing.T) {
	m, err := tryBuildPackage(t, Recipe{Source: pt.File(t, "app.yaml", pod("example.com/web:1")+manifest("Server", "db", "spec: {image: 'example.com/db:1'}"))})
	pt.Refused(t, err, "example.com/web:1")
	wantContains(t, m.notices, "example.com/db:1 in Server db")
}

func TestMake_SkipImage(t *testing.T) {
	m := build(t, Recipe{Source: pt.File(t, "app.yaml", pod("auto")), SkipImages: []string{"auto"}})
	if m.notices != "" {
		t.Errorf("got the notices %q, want none", m.notices)
	}
	wantContains(t, pt.Run(t, "dpkg-deb", "--field", m.file, skippedImagesField), "auto")
	_, err := tryBuildPackage(t, Recipe{Source: pt.File(t, "app.yaml", pod("auto")), SkipImages: []string{"atuo"}})
	pt.Refused(t, err, "no such image")
}
