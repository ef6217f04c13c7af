package application

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

const minimalChart = "apiVersion: v2\nname: a\nversion: 1.0.0\n"

// packedChart returns the archive of a chart with one further file.
func packedChart(t *testing.T, name, content string) string {
	t.Helper()
	var packed bytes.Buffer
	compressor := gzip.NewWriter(&packed)
	w := tar.NewWriter(compressor)
	for name, content := range map[string]string{"Chart.yaml": minimalChart, name: content} {
		if err := w.WriteHeader(&tar.Header{Name: "a/" + name, Mode: 0o644, Size: int64(len(content))}); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write([]byte(content)); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(w.Close(), compressor.Close()); err != nil {
		t.Fatal(err)
	}
	return packed.String()
}

func writeSource(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestChartContents_RefusesAChartPastALimit(t *testing.T) {
	nested := packedChart(t, "README", "")
	for range maxSubchartDepth {
		nested = packedChart(t, "charts/a.tgz", nested)
	}
	for _, c := range []struct{ name, content, want string }{
		{name: "values.yaml", content: testyaml.Aliases(), want: testyaml.Expands},
		{name: "Chart.lock", content: testyaml.Aliases(), want: testyaml.Expands},
		{name: "templates/a.yaml", content: testyaml.Aliases(), want: testyaml.Expands},
		{name: "charts/a/values.yaml", content: testyaml.Aliases(), want: testyaml.Expands},
		{name: "charts/a.tgz", content: packedChart(t, "values.yaml", testyaml.Aliases()), want: testyaml.Expands},
		{name: "charts/nested.tgz", content: nested, want: "levels deep"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := writeSource(t, map[string]string{"Chart.yaml": minimalChart, c.name: c.content})
			r := Recipe{Name: "a", Kubernetes: "1.37.0"}
			testalloc.WantRefusal(t, c.want, 32, func() error { _, err := r.chartContents(t.Context(), dir); return err })
		})
	}
}

func TestBuildKustomization_RefusesAResourcePastALimit(t *testing.T) {
	resource := "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n" + testyaml.Aliases()
	dir := writeSource(t, map[string]string{"kustomization.yaml": "resources: [a.yaml]", "a.yaml": resource})
	testalloc.WantRefusal(t, testyaml.Expands, 32, func() error { _, err := buildKustomization(dir); return err })
}

func TestLoadValues_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, func(path string) error { _, err := Recipe{Values: []string{path}}.loadValues(); return err })
}

func TestRender_RefusesTemplatesPastALimit(t *testing.T) {
	for want, bytes := range map[string]int{"of CPU time": 0, "GiB of memory": 2 * maxTemplateMemory} {
		t.Run(want, func(t *testing.T) {
			dir := writeSource(t, map[string]string{"Chart.yaml": minimalChart, "templates/a.yaml": "{{ work }}"})
			// This stands for a loop, but ends with the test. It does not touch its memory.
			work := func() int {
				memory := make([]byte, bytes)
				for limit := usedCPUTime() + 2*maxTemplateCPUTime; t.Context().Err() == nil && usedCPUTime() < limit; {
					runtime.KeepAlive(memory)
				}
				return 0
			}
			before := usedCPUTime()
			_, err := Recipe{Name: "a", Kubernetes: "1.37.0"}.render(t.Context(), dir, applications.ForInstall, template.FuncMap{"work": work})
			if !errors.Is(err, inputlimit.ErrExceeded) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
			if used := usedCPUTime() - before; used > maxTemplateCPUTime+time.Second {
				t.Errorf("got the refusal after %s of CPU time, want it within a second of the limit", used)
			}
		})
	}
}

func TestChartContents_LimitOfTheUpgradeIsNotTakenForARefusal(t *testing.T) {
	const object = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"
	text := object + "{{ if .Release.IsUpgrade }}\n" + testyaml.Aliases() + "\n{{ end }}"
	dir := writeSource(t, map[string]string{"Chart.yaml": minimalChart, "templates/a.yaml": text})
	r := Recipe{Name: "a", Kubernetes: "1.37.0", Notice: func(string) {}}
	if _, err := r.chartContents(t.Context(), dir); !errors.Is(err, inputlimit.ErrExceeded) {
		t.Errorf("got %v, want the chart refused", err)
	}
}
