package podsecurity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/pod-security-admission/admission/api/load"
)

const (
	admissionHeader = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins:\n- {name: EventRateLimit, path: events.yaml}\n"
	pluginHeader    = "apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration"
)

func writeFile(t *testing.T, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestMerge_KeepsOperatorSettings(t *testing.T) {
	for name, tc := range map[string]struct{ file, enforce, exempt string }{
		"other plugins only": {admissionHeader, "baseline", "kube-system"},
		"BOM and CRLF":       {"\ufeff" + strings.ReplaceAll(admissionHeader, "\n", "\r\n"), "baseline", "kube-system"},
		"own exemptions":     {admissionHeader + "- {name: PodSecurity, path: exemptions.yaml}", "baseline", "gpu kube-system"},
		"own level":          {admissionHeader + "- {name: PodSecurity, configuration: {" + pluginHeader + ", defaults: {enforce: restricted}}}", "restricted", ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			writeFile(t, dir, "exemptions.yaml", "{"+pluginHeader+", exemptions: {namespaces: [gpu]}}")
			c, err := Merge(writeFile(t, dir, "admission.yaml", tc.file))
			if err != nil {
				t.Fatal(err)
			}
			if got, want := c.Admission.Plugins[0].Path, filepath.Join(dir, "events.yaml"); got != want {
				t.Errorf("got the path %s, want %s", got, want)
			}
			got, err := load.LoadFromData(c.Admission.Plugins[1].Configuration.Raw)
			if err != nil || got.Defaults.Enforce != tc.enforce || strings.Join(got.Exemptions.Namespaces, " ") != tc.exempt {
				t.Errorf("got %+v, %v; want %s except in %q", got, err, tc.enforce, tc.exempt)
			}
		})
	}
}

func TestMerge_RejectsUnusableFile(t *testing.T) {
	for _, content := range []string{"", "imagePolicy: {}", admissionHeader + "- {name: PodSecurity, path: missing.yaml}"} {
		path := writeFile(t, t.TempDir(), "admission.yaml", content)
		if _, err := Merge(path); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: got %v, want an error that names the file", content, err)
		}
	}
}
