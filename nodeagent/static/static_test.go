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

	"github.com/tripod-cluster/tripod/internal/staticpod"
)

const web = `apiVersion: v1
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

func one(t *testing.T, text string) *v1.Pod {
	t.Helper()
	list, err := Parse([]byte(text), "f.yaml", "n1")
	if err != nil || len(list) != 1 {
		t.Fatalf("%d pods, %v, of %q", len(list), err, text)
	}
	return list[0]
}

func TestAPodHasTheDefaultsOfTheAPI(t *testing.T) {
	p := one(t, web)
	c := p.Spec.Containers[0]
	if p.Name != "web-n1" || p.Namespace != "default" || p.Spec.NodeName != "n1" || p.Spec.RestartPolicy != v1.RestartPolicyAlways ||
		c.ReadinessProbe.PeriodSeconds != 10 || c.Resources.Requests.Cpu().Value() != 1 {
		t.Errorf("got %+v", p)
	}
	if uid := string(p.UID); !staticpod.Is(uid, "default", "web-n1") || staticpod.Is(uid, "other", "web-n1") {
		t.Errorf("its UID %s does not say whose it is", uid)
	}
}

func TestItIsTheSamePodHoweverItWasSaved(t *testing.T) {
	wide := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(web)) {
		wide = append(wide, byte(u), byte(u>>8))
	}
	want := one(t, web).UID
	for _, text := range []string{"\ufeff" + web, strings.ReplaceAll(web, "\n", "\r\n"), string(wide), "---\n# a comment\n" + web + "---\n",
		`{"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "web", "uid": "1", "resourceVersion": "7"}, "status": {"phase": "Failed"},
		"spec": {"containers": [{"name": "c", "image": "web:1", "resources": {"limits": {"cpu": "1000m"}}, "readinessProbe": {"tcpSocket": {"port": 80}}}]}}`} {
		if got := one(t, text).UID; got != want {
			t.Errorf("another pod of %q", text)
		}
	}
	if one(t, strings.Replace(web, "web:1", "web:2", 1)).UID == want {
		t.Error("the same pod with another image")
	}
}

func TestWhatCannotRunIsRefusedByName(t *testing.T) {
	for want, text := range map[string]string{
		"kind Pod":                 strings.Replace(web, "Pod", "Deployment", 1),
		"metadata.name":            strings.Replace(web, "  name: web\n", "", 1),
		"readynessProbe":           strings.Replace(web, "readiness", "readyness", 1),
		"spec.containers[0].image": strings.Replace(web, "    image: web:1\n", "", 1),
		"cannot have secrets":      web + "  volumes: [{name: v, secret: {secretName: s}}]\n",
		"already set":              web + "kind: Pod\n",
	} {
		if _, err := Parse([]byte(text), "f.yaml", "n1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestAMistakeInAFileEndsNoPod(t *testing.T) {
	d := &Dir{Path: filepath.Join(t.TempDir(), "pods"), Node: "n1"}
	if w, _ := d.Look(); len(w.Pods)+len(w.Broken) != 0 {
		t.Fatalf("without a directory: %v", w)
	}
	if err := os.Mkdir(d.Path, 0o755); err != nil {
		t.Fatal(err)
	}
	save := func(name, text string) Wish {
		t.Helper()
		if err := os.WriteFile(filepath.Join(d.Path, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, changed := d.Look(); changed {
			t.Errorf("%s was read while it may still be written", name)
		}
		w, _ := d.Look()
		return w
	}
	save("web.yaml.dpkg-old", strings.Replace(web, "name: web", "name: old", 1))
	w := save("web.YAML", web)
	if len(w.Pods) != 1 || len(w.Broken) != 0 {
		t.Fatalf("got %v", w)
	}
	pod := slices.Collect(maps.Values(w.Pods))[0]
	for _, text := range []string{web + "\tx", ""} {
		if w = save("web.YAML", text); len(w.Pods) != 0 || !w.Keeps(pod) || !strings.Contains(w.Broken["web.YAML"].Error(), d.Path) {
			t.Errorf("with %q: %v", text, w)
		}
	}
	if w = save("web.YAML", strings.Replace(web, "web:1", "web:22", 1)); len(w.Pods) != 1 || w.Keeps(pod) {
		t.Errorf("with another image: %v", w)
	}
	if w = save("z.yml", web); len(w.Pods) != 1 || w.Broken["z.yml"] == nil {
		t.Errorf("with one name twice: %v", w)
	}
}
