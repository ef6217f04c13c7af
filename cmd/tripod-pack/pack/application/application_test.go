package application

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func manifest(kind, name, rest string) string {
	return "---\napiVersion: v1\nkind: " + kind + "\nmetadata: {name: " + name + "}\n" + rest + "\n"
}

func pod(image string) string {
	return manifest("Pod", "web", "spec: {containers: [{image: '"+image+"'}]}")
}

// builtPackage is a package file, the directory into which dpkg-deb extracted it, and the warnings of its build.
type builtPackage struct{ file, root, notices string }

func tryBuildPackage(t *testing.T, r Recipe) (m builtPackage, err error) {
	t.Helper()
	prerequisite.Programs(t, "dpkg-deb")
	r.Name, r.Version, r.Kubernetes, r.Date = cmp.Or(r.Name, "shop"), cmp.Or(r.Version, "1.0"), "1.37.2", apt.Epoch
	r.Notice = func(text string) { m.notices += text + "\n" }
	dir := t.TempDir()
	if m.file, err = Make(t.Context(), r, dir); err == nil {
		m.root = filepath.Join(t.TempDir(), "root")
		pt.Run(t, "dpkg-deb", "--raw-extract", m.file, m.root)
	} else if left := pt.Run(t, "ls", "-A", dir); left != "" {
		t.Errorf("after the error %v: got files %s, want none", err, left)
	}
	return m, err
}

func build(t *testing.T, r Recipe) builtPackage {
	t.Helper()
	m, err := tryBuildPackage(t, r)
	pt.Must(t, err)
	return m
}

const applicationDir = "usr/share/tripod/applications/shop"

func (m builtPackage) manifests(t *testing.T) string {
	return pt.Read(t, m.root, applicationDir, "manifests.yaml")
}

func (m builtPackage) wantObjects(t *testing.T, want ...string) {
	t.Helper()
	objects, err := applications.Parse([]byte(m.manifests(t)))
	pt.Must(t, err)
	var got []string
	for _, o := range objects {
		got = append(got, o.GetKind()+" "+o.GetNamespace()+"/"+o.GetName())
	}
	if !slices.Equal(got, want) {
		t.Errorf("got objects %q, want %q", got, want)
	}
}

// images returns the images that controld would import from the package.
func (m builtPackage) images(t *testing.T) []supply.Item {
	t.Helper()
	d := intake.Batch{Unsigned: true}
	defer d.Close()
	pt.Must(t, d.Read(t.Context(), filepath.Join(m.root, applicationDir, "images")))
	return d.Items
}

func wantContains(t *testing.T, text string, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(text, w) {
			t.Errorf("want %q, got:\n%s", w, text)
		}
	}
}

func TestMake_PassesDpkgAndLintian(t *testing.T) {
	image, _ := pt.Archive(t, "my image.tar", "example.com/web:1", "a server")
	r := Recipe{Version: "2:1.0-1", Source: pt.File(t, "app.yaml", pod("example.com/web:1")+manifest("Secret", "s", "")), Images: []string{image}, Depends: []string{"controld", "db(>=2) |other, cache", "controld"}}
	m := build(t, r)
	if got := pt.Run(t, "dpkg-deb", "--field", m.file, "Package", "Version", "Depends"); filepath.Base(m.file) != "shop_1.0-1_all.deb" || got != "Package: shop\nVersion: 2:1.0-1\nDepends: controld, db (>= 2) | other, cache\n" {
		t.Errorf("got %s with %s, want a file name without the epoch and normalized fields", m.file, got)
	}
	if got := pt.Run(t, "stat", "-c%a", m.file, filepath.Join(m.root, applicationDir, "manifests.yaml")); got != "600\n600\n" {
		t.Errorf("files with a Secret: got modes %q, want 600", got)
	}
	if images := m.images(t); len(images) != 1 || images[0].Name != "example.com/web:1" {
		t.Errorf("got images %v, want example.com/web:1", images)
	}
	if pt.Read(t, m.file) != pt.Read(t, build(t, r).file) {
		t.Error("a second build differs, want identical bytes")
	}
	pt.Run(t, "env", "-C", m.root, "md5sum", "-c", "DEBIAN/md5sums")
	r.Version, r.Inventory = "3", pt.File(t, "site.json", `{"kind": "SupplyInventory", "version": 1}`)
	uncompressed := build(t, r)
	pt.Run(t, "lintian", "--allow-root", "--fail-on", "error", m.file, uncompressed.file)
}

func TestMaintainerScripts_UpgradeRemovesNothing(t *testing.T) {
	m := build(t, Recipe{Source: pt.File(t, "app.yaml", manifest("ConfigMap", "c", ""))})
	path := "PATH=" + pt.Dir(t, map[string]string{"bin/controld": "#!/bin/sh\necho \"$@\"\nexit 3\n"}) + "/bin"
	for call, want := range map[string]string{
		"postinst configure":     "applications install shop /" + applicationDir + "\n",
		"postinst configure 0.9": "applications install shop /" + applicationDir + "\n",
		"postinst abort-remove":  "applications install shop /" + applicationDir + "\n",
		"prerm remove":           "applications remove shop\n",
		"prerm upgrade 1.1":      "", "prerm failed-upgrade 0.9": "", "postinst abort-upgrade 1.1": "",
	} {
		words := strings.Fields(call)
		c := exec.Command(filepath.Join(m.root, "DEBIAN", words[0]), words[1:]...)
		c.Env = []string{path}
		if out, err := c.Output(); string(out) != want || (err != nil) != (want != "") {
			t.Errorf("%s ran %q (%v), want %q, and controld's failure", call, out, err, want)
		}
	}
}

func TestMake_DefaultsNamespace(t *testing.T) {
	dir := pt.Dir(t, map[string]string{"a.yaml": manifest("ConfigMap", "a", ""), "sub/b.YML": manifest("ConfigMap", "b, namespace: theirs", "") + manifest("ConfigMap", "a", ""),
		"README.md": "words", ".git/c.yaml": "{"})
	build(t, Recipe{Source: dir}).wantObjects(t, "ConfigMap /a", "ConfigMap theirs/b")
	build(t, Recipe{Source: dir, Namespace: "ns"}).wantObjects(t, "Namespace /ns", "ConfigMap ns/a", "ConfigMap theirs/b")
	build(t, Recipe{Source: pt.File(t, "a.yaml", manifest("ConfigMap", "a", "")+manifest("Namespace", "ns", "")), Namespace: "ns"}).wantObjects(t, "ConfigMap ns/a", "Namespace /ns")
}

func TestMake_RendersKustomization(t *testing.T) {
	dir := pt.Dir(t, map[string]string{"base/kustomization.yaml": "resources: [pod.yaml]", "base/pod.yaml": pod("example.com/web:1"),
		"site/kustomization.yml": "resources: [../base]\nnamePrefix: site-\nimages: [{name: example.com/web, newTag: '2'}]"})
	for _, source := range []string{"site", "site/kustomization.yml"} {
		m := build(t, Recipe{Source: filepath.Join(dir, source), WithoutImages: true})
		m.wantObjects(t, "Pod /site-web")
		wantContains(t, m.notices, "example.com/web:2 of Pod site-web is not in the package")
	}
}

func chartYAML(name, more string) string {
	return "apiVersion: v2\nname: " + name + "\nversion: 1.0.0\n" + more
}

func TestMake_RendersHelmChart(t *testing.T) {
	hook := func(kind, name, events string) string {
		return manifest(kind, name+", annotations: {helm.sh/hook: '"+events+"', helm.sh/hook-weight: '1'}", "")
	}
	dir := pt.Dir(t, map[string]string{
		"c/Chart.yaml":  chartYAML("c", "kubeVersion: '>=1.37.1'\ndependencies: [{name: db, version: 1.0.0}, {name: cache, version: 1.0.0, condition: cache.enabled}]"),
		"c/values.yaml": "a: chart\nb: chart\nc: chart\ncache: {enabled: true}",
		"c/crds/w.yaml": "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {name: ws.example.com}\nspec: {group: example.com, names: {kind: W}, versions: [{name: v1, served: true}]}",
		"c/templates/map.yaml": manifest("ConfigMap", "'{{ .Release.Name }}'", `data:
  values: {{ .Values.a }} {{ .Values.b }} {{ .Values.c }} {{ .Release.Namespace }} {{ .Capabilities.KubeVersion }}
  apis: is{{ range list "policy/v1" "apps/v1/Deployment" "example.com/v1/W" "theirs.example.com/v2" "policy/v1beta1" "autoscaling/v2beta2" }} {{ $.Capabilities.APIVersions.Has . }}{{ end }}
  file: |
    a line`),
		"c/templates/hooks.yaml": hook("Service", "migrate", "pre-upgrade,post-delete") + hook("Pod", "test", "test") + hook("Pod", "bye", "pre-delete,pre-rollback") + hook("ConfigMap", "shop", "pre-install"),
		"c/templates/NOTES.txt":  "Thanks: {",
		"c/charts/db/Chart.yaml": chartYAML("db", ""), "c/charts/db/templates/s.yaml": manifest("Secret", "db", "stringData: {password: '{{ randAlphaNum 20 }}'}"),
		"c/charts/cache/Chart.yaml": chartYAML("cache", ""), "c/charts/cache/templates/s.yaml": manifest("Secret", "cache", ""),
	})
	pt.Run(t, "tar", "-C", dir, "-czf", filepath.Join(dir, "c.tgz"), "c")
	for _, source := range []string{"c", "c.tgz"} {
		m := build(t, Recipe{Source: filepath.Join(dir, source), Namespace: "ns", APIVersions: []string{"theirs.example.com/v2/T"},
			Values: []string{pt.File(t, "v.yaml", "b: file\nc: file")}, Set: []string{"c=set,cache.enabled=false"}})
		m.wantChartObjects(t, "crd ws.example.com", "Namespace /ns", "Secret ns/db only for install", "Secret ns/db only for upgrade", "ConfigMap ns/shop",
			"ConfigMap ns/shop {[pre-install] 1 []}", "Service ns/migrate {[pre-upgrade post-delete] 1 []}", "Pod ns/bye {[pre-delete pre-rollback] 1 []}")
		wantContains(t, m.manifests(t), "chart file set ns v1.37.2", "is true true true true false false", "file: |\n          a line\n")
		wantContains(t, m.notices, "Pod test is left out", "Secret db changes each time")
		if strings.Count(m.notices, "each time") != 1 {
			t.Errorf("want one warning about random output, got:\n%s%s", m.notices, m.manifests(t))
		}
	}
}

func TestMake_ReportsMissingImages(t *testing.T) {
	web, sum := pt.Archive(t, "web.tar", "example.com/web:1", "a server")
	source := pt.File(t, "app.yaml", pod("example.com/web:1@"+sum.String())+`---
apiVersion: batch/v1
kind: CronJob
metadata: {name: nightly}
spec: {jobTemplate: {spec: {template: {spec: {initContainers: [{image: example.com/init}], containers: [{image: "example.com/web:2"}], volumes: [{image: {reference: "example.com/data:1"}}]}}}}}
---
apiVersion: example.com/v1
kind: Rollout
metadata: {name: theirs}
spec: {template: {spec: {containers: [{image: "example.com/theirs:1"}, {image: "*:latest"}]}}}
`)
	_, err := tryBuildPackage(t, Recipe{Source: source, Images: []string{web}})
	pt.Refused(t, err, "example.com/init:latest (CronJob nightly)", "example.com/web:2 (", "example.com/data:1 (", "example.com/theirs:1 (Rollout theirs)", "--image", "--pull", "--without-images")
	if strings.Contains(fmt.Sprint(err), "Pod web") {
		t.Errorf("got %v, want the image of Pod web to be found by its digest", err)
	}
}

func TestMake_BadInputWritesNothing(t *testing.T) {
	good := pt.File(t, "app.yaml", manifest("ConfigMap", "c", ""))
	chart := func(more, template string) string {
		return pt.Dir(t, map[string]string{"Chart.yaml": chartYAML("c", more), "templates/t.yaml": template})
	}
	one, _ := pt.Archive(t, "web.tar", "example.com/web:1", "one")
	other, _ := pt.Archive(t, "web.tar", "example.com/web:1", "another")
	for want, recipes := range map[string][]Recipe{
		"--name":                  {{Name: "Shop"}, {Name: "a"}, {Name: "my shop"}, {Name: "shop\n"}, {Name: "../shop"}, {Name: "c++"}, {Name: "noded"}},
		"--version":               {{Version: "v1"}, {Version: "1-"}, {Version: "1\nEssential: yes"}, {Version: "1/2"}},
		"--depends":               {{Depends: []string{"db\nEssential: yes"}}, {Depends: []string{"db >= 1"}}, {Depends: []string{"db,"}}},
		"--namespace":             {{Namespace: "a.b"}},
		"--arch":                  {{Architectures: []string{"arm64"}}, {Pull: true, Architectures: []string{"x86_64"}}},
		"one of the two":          {{Pull: true, WithoutImages: true}},
		"not a Helm chart":        {{Set: []string{"a=b"}}, {ReleaseName: "web"}, {HookTimeout: 1}},
		"--release-name":          {{ReleaseName: "My_Shop"}},
		"--hook-timeout":          {{HookTimeout: -1}},
		"no such file":            {{Source: good + "x"}, {Images: []string{good + "x"}}, {Source: chart("", ""), Values: []string{good + "x"}}},
		"no object":               {{Source: t.TempDir()}, {Source: chart("", "")}, {Source: chart("type: library", "")}},
		"b.yaml: document 1":      {{Source: pt.Dir(t, map[string]string{"b.yaml": "a: b"})}},
		"ConfigMap c twice":       {{Source: pt.File(t, "a.yaml", manifest("ConfigMap", "c", "")+manifest("ConfigMap", "c", "data: {a: b}"))}},
		"invalid image reference": {{Source: pt.File(t, "a.yaml", pod("${IMAGE}")), WithoutImages: true}},
		"not a tar archive":       {{Images: []string{good}}},
		"a different image":       {{Images: []string{one, other}}},
		"gone.yaml":               {{Source: pt.File(t, "kustomization.yaml", "resources: [gone.yaml]")}},
		"KEY=VALUE":               {{Source: chart("", ""), Set: []string{"a"}}},
		"give a password":         {{Source: chart("", `{{ required "give a password" .Values.password }}`)}},
		"for Kubernetes <1.30":    {{Source: chart("kubeVersion: '<1.30'", "")}},
		"helm dependency build":   {{Source: chart("dependencies: [{name: db, version: 1.0.0}]", "")}},
	} {
		for _, r := range recipes {
			r.Source = cmp.Or(r.Source, good)
			_, err := tryBuildPackage(t, r)
			pt.Refused(t, err, want)
		}
	}
}

// TestMain hides the user's own registry credentials from the tests.
func TestMain(m *testing.M) {
	if err := os.Setenv("DOCKER_CONFIG", "/nonexistent"); err != nil {
		panic(err)
	}
	m.Run()
}
