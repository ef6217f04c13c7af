package static

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/staticpod"
)

const webManifest = `apiVersion: v1
kind: Pod
metadata:
  name: web
spec:
  containers:
  - name: c
    image: web:1
    resources: {limits: {cpu: 1}}
    readinessProbe: {tcpSocket: {port: 80}}
`

func parseOne(t *testing.T, text string) *v1.Pod {
	t.Helper()
	list, err := Parse([]byte(text), "f.yaml", "n1")
	if err != nil || len(list) != 1 {
		t.Fatalf("got %d pods and error %v from %q, want one pod", len(list), err, text)
	}
	return list[0]
}

func TestParse_AppliesAPIDefaults(t *testing.T) {
	p := parseOne(t, webManifest)
	c := p.Spec.Containers[0]
	if p.Name != "web-n1" || p.Namespace != "default" || p.Spec.NodeName != "n1" || p.Spec.RestartPolicy != v1.RestartPolicyAlways ||
		c.ReadinessProbe.PeriodSeconds != 10 || c.Resources.Requests.Cpu().Value() != 1 {
		t.Errorf("got %+v, want the node's name suffix and the API defaults", p)
	}
	if uid := string(p.UID); !staticpod.Is(uid, "default", "web-n1") || staticpod.Is(uid, "other", "web-n1") {
		t.Errorf("got UID %s, want one that matches only the pod's namespace and name", uid)
	}
}

func TestParse_UIDIgnoresFormatting(t *testing.T) {
	utf16Text := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(webManifest)) {
		utf16Text = append(utf16Text, byte(u), byte(u>>8))
	}
	want := parseOne(t, webManifest).UID
	for _, text := range []string{"\ufeff" + webManifest, strings.ReplaceAll(webManifest, "\n", "\r\n"), string(utf16Text), "---\n# a comment\n" + webManifest + "---\n",
		`{"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "web", "uid": "1", "resourceVersion": "7"}, "status": {"phase": "Failed"},
		"spec": {"containers": [{"name": "c", "image": "web:1", "resources": {"limits": {"cpu": "1000m"}}, "readinessProbe": {"tcpSocket": {"port": 80}}}]}}`} {
		if got := parseOne(t, text).UID; got != want {
			t.Errorf("got a different UID for %q, want the same", text)
		}
	}
	if parseOne(t, strings.Replace(webManifest, "web:1", "web:2", 1)).UID == want {
		t.Error("got the same UID with another image, want a different one")
	}
}

func TestParse_InvalidManifest(t *testing.T) {
	for want, text := range map[string]string{
		"kind Pod":                 strings.Replace(webManifest, "Pod", "Deployment", 1),
		"metadata.name":            strings.Replace(webManifest, "  name: web\n", "", 1),
		"readynessProbe":           strings.Replace(webManifest, "readiness", "readyness", 1),
		"spec.containers[0].image": strings.Replace(webManifest, "    image: web:1\n", "", 1),
		"cannot reference secrets": webManifest + "  volumes: [{name: v, secret: {secretName: s}}]\n",
		"already set":              webManifest + "kind: Pod\n",
	} {
		if _, err := Parse([]byte(text), "f.yaml", "n1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestDir_InvalidManifestKeepsPodRunning(t *testing.T) {
	d := &Dir{Path: filepath.Join(t.TempDir(), "pods"), Node: "n1"}
	if w, _ := d.Scan(); len(w.Pods)+len(w.Broken) != 0 {
		t.Fatalf("missing directory: got %v, want no pods and no errors", w)
	}
	if err := os.Mkdir(d.Path, 0o755); err != nil {
		t.Fatal(err)
	}
	save := func(name, text string) Manifests {
		t.Helper()
		if err := os.WriteFile(filepath.Join(d.Path, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, changed := d.Scan(); changed {
			t.Errorf("%s was parsed at the first scan, want it parsed only once it is stable", name)
		}
		w, _ := d.Scan()
		return w
	}
	save("web.yaml.dpkg-old", strings.Replace(webManifest, "name: web", "name: old", 1))
	w := save("web.YAML", webManifest)
	if len(w.Pods) != 1 || len(w.Broken) != 0 {
		t.Fatalf("got %v, want one pod and no errors", w)
	}
	pod := slices.Collect(maps.Values(w.Pods))[0]
	for _, text := range []string{webManifest + "\tx", ""} {
		if w = save("web.YAML", text); len(w.Pods) != 0 || !w.Keeps(pod) || !strings.Contains(w.Broken["web.YAML"].Error(), d.Path) {
			t.Errorf("invalid manifest %q: got %v, want the pod kept and an error with the path", text, w)
		}
	}
	if w = save("web.YAML", strings.Replace(webManifest, "web:1", "web:22", 1)); len(w.Pods) != 1 || w.Keeps(pod) {
		t.Errorf("changed image: got %v, want the pod replaced", w)
	}
	if w = save("z.yml", webManifest); len(w.Pods) != 1 || w.Broken["z.yml"] == nil {
		t.Errorf("duplicate name: got %v, want one pod and an error for z.yml", w)
	}
}
