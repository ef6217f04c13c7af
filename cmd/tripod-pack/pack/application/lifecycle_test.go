package application

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// wantChartObjects compares the objects of a package that keeps a chart's lifecycle, and returns the chart.
func (m builtPackage) wantChartObjects(t *testing.T, want ...string) (chart applications.Chart) {
	t.Helper()
	documents, err := applications.Parse([]byte(m.manifests(t)))
	pt.Must(t, err)
	if len(documents) != 1 {
		t.Fatalf("got %d documents, want one chart", len(documents))
	}
	spec, err := json.Marshal(documents[0].Object["spec"])
	pt.Must(t, err)
	pt.Must(t, json.Unmarshal(spec, &chart))
	var got []string
	for _, crd := range chart.CRDs {
		got = append(got, "crd "+crd.GetName())
	}
	for _, o := range chart.Objects {
		line := o.Object.GetKind() + " " + o.Object.GetNamespace() + "/" + o.Object.GetName()
		if o.Hook != nil {
			line += fmt.Sprint(" ", *o.Hook)
		}
		if o.Only != "" {
			line += " only for " + string(o.Only)
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		t.Errorf("chart: got %q, want %q", got, want)
	}
	return chart
}

func chartWithTemplate(t *testing.T, template string) string {
	return pt.Dir(t, map[string]string{"Chart.yaml": chartYAML("c", ""), "templates/t.yaml": template})
}

func TestChart_KeepsHooksAndBothRenderings(t *testing.T) {
	m := build(t, Recipe{ReleaseName: "web", HookTimeout: time.Hour, Version: "1:2.0", Source: chartWithTemplate(t, manifest("ConfigMap", "'{{ .Release.Name }}'", "")+
		"{{ if .Release.IsInstall }}\n"+manifest("ConfigMap", "new", "")+"{{ end }}{{ if .Release.IsUpgrade }}\n"+manifest("ConfigMap", "existing", "")+"{{ end }}\n"+
		manifest("Pod", "migrate, annotations: {helm.sh/hook: 'Pre-Upgrade, test', helm.sh/hook-weight: '-5', helm.sh/hook-delete-policy: 'hook-succeeded, hook-failed'}", ""))})
	chart := m.wantChartObjects(t, "ConfigMap /web", "ConfigMap /new only for install", "ConfigMap /existing only for upgrade", "Pod /migrate {[pre-upgrade] -5 [hook-succeeded hook-failed]}")
	if version := applications.VersionOf([]byte(m.manifests(t))); chart.Release != "web" || chart.HookTimeout.Duration != time.Hour || version != "1:2.0" {
		t.Errorf("got release %q, timeout %s and version %q, want web, 1h and 1:2.0", chart.Release, chart.HookTimeout.Duration, version)
	}
}

func TestChart_WithoutHooksBecomesPlainManifests(t *testing.T) {
	build(t, Recipe{Source: chartWithTemplate(t, manifest("ConfigMap", "'{{ .Release.Name }}'", "")), Namespace: "ns"}).wantObjects(t, "Namespace /ns", "ConfigMap ns/shop")
}

func TestChart_InstallableWhenUpgradeRenderFails(t *testing.T) {
	m := build(t, Recipe{Source: chartWithTemplate(t, `{{ if .Release.IsUpgrade }}{{ fail "give the password" }}{{ end }}`+"\n"+manifest("ConfigMap", "c", ""))})
	wantContains(t, m.wantChartObjects(t, "ConfigMap /c").UpgradeError, "give the password")
	wantContains(t, m.notices, "cannot upgrade", "give the password")
}

func TestChart_ImagesOfHooksAreRequired(t *testing.T) {
	_, err := tryBuildPackage(t, Recipe{Source: chartWithTemplate(t, manifest("Pod", "bye, annotations: {helm.sh/hook: pre-delete}", "spec: {containers: [{image: 'example.com/bye:1'}]}"))})
	pt.Refused(t, err, "example.com/bye:1 (Pod bye)")
}

func TestImages_WarnsOfReferencesOutsidePodSpecs(t *testing.T) {
	packed, _ := pt.Archive(t, "web.tar", "example.com/web:1", "a server")
	m := build(t, Recipe{Images: []string{packed}, Source: pt.File(t, "app.yaml", manifest("Pod", "operator", `spec: {containers: [{image: "example.com/web:1",
  args: ["--reloader=quay.io/op/reloader:v1", "--engine-image", "longhornio/engine", "--listen=localhost:8080", "http://example.com:80/a:b", "/var/run:ro", "10.0.0.0/8", "apps/v1"],
  env: [{name: RELATED_IMAGE, value: "redis:7"}, {name: DB, value: "db:5432"}]}]}`)+
		manifest("ConfigMap", "settings", `data: {config: "sidecar:\n  image: busybox:1.36\n  again: example.com/web:1"}`)+
		manifest("Secret", "s", `stringData: {password: "top/secret:1"}`)+
		"---\n{apiVersion: example.com/v1, kind: Prometheus, metadata: {name: p}, spec: {image: 'quay.io/prom/prometheus:v3', sidecarImage: {registry: ghcr.io, repository: a/b, tag: v2}}}")})
	var got []string
	for line := range strings.Lines(m.notices) {
		if name, ok := strings.CutPrefix(line, "  "); ok {
			got = append(got, strings.TrimSpace(name))
		}
	}
	want := []string{"docker.io/library/busybox:1.36 in ConfigMap settings", "docker.io/library/redis:7 in Pod operator", "docker.io/longhornio/engine:latest in Pod operator",
		"ghcr.io/a/b:v2 in Prometheus p", "quay.io/op/reloader:v1 in Pod operator", "quay.io/prom/prometheus:v3 in Prometheus p"}
	if !slices.Equal(got, want) {
		t.Errorf("got warnings about %q, want %q", got, want)
	}
}

func TestPackage_DoesNotDependOnControld(t *testing.T) {
	m := build(t, Recipe{Source: pt.File(t, "app.yaml", manifest("ConfigMap", "c", ""))})
	if got := strings.TrimSpace(pt.Run(t, "dpkg-deb", "--field", m.file, "Depends")); got != "" {
		t.Errorf("got Depends %q, want none", got)
	}
	prerm := exec.Command(filepath.Join(m.root, "DEBIAN", "prerm"), "remove")
	prerm.Env = []string{"PATH=" + t.TempDir()}
	if out, err := prerm.CombinedOutput(); err != nil || !strings.Contains(string(out), "keeps running") {
		t.Errorf("prerm without controld: got %q, %v, want a notice and success", out, err)
	}
}

func TestPackage_ProtectsCopyInAptCache(t *testing.T) {
	prerequisite.Programs(t, "apt-config")
	m := build(t, Recipe{Source: pt.File(t, "app.yaml", manifest("Secret", "s", ""))})
	dir := pt.Dir(t, map[string]string{"bin/controld": "#!/bin/sh\n", "the cache/shop_1%3a1.0_all.deb": "", "the cache/shop-db_1_all.deb": ""})
	pt.Run(t, "chmod", "-R", "755", dir)
	postinst := exec.Command(filepath.Join(m.root, "DEBIAN", "postinst"), "configure")
	postinst.Env = []string{"PATH=" + dir + "/bin:" + os.Getenv("PATH"), "APT_CONFIG=" + pt.File(t, "apt.conf", `Dir::Cache::archives "`+dir+`/the cache";`)}
	if out, err := postinst.CombinedOutput(); err != nil {
		t.Fatalf("postinst: %v: %s", err, out)
	}
	if got := pt.Run(t, "stat", "-c%a", dir+"/the cache/shop_1%3a1.0_all.deb", dir+"/the cache/shop-db_1_all.deb"); got != "600\n755\n" {
		t.Errorf("modes of its own and another package's copy: got %q, want 600 and 755", got)
	}
}
