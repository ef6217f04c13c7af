package podsecurity

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/pod-security-admission/admission/api/load"

	"github.com/tripod-cluster/tripod/api/security"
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

func TestLoad_KeepsOperatorSettings(t *testing.T) {
	for name, tc := range map[string]struct{ file, enforce, exempt string }{
		"other plugins only": {admissionHeader, "baseline", "kube-system"},
		"BOM and CRLF":       {"\ufeff" + strings.ReplaceAll(admissionHeader, "\n", "\r\n"), "baseline", "kube-system"},
		"legacy format":      {"imagePolicy: {kubeConfigFile: /etc/x}", "baseline", "kube-system"},
		"own exemptions":     {admissionHeader + "- {name: PodSecurity, path: exemptions.yaml}", "baseline", "gpu kube-system"},
		"own level":          {admissionHeader + "- {name: PodSecurity, configuration: {" + pluginHeader + ", defaults: {enforce: restricted}}}", "restricted", ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			writeFile(t, dir, "exemptions.yaml", "{"+pluginHeader+", exemptions: {namespaces: [gpu]}}")
			c, err := Load(writeFile(t, dir, "admission.yaml", tc.file), security.Standard)
			if err != nil {
				t.Fatal(err)
			}
			raw, err := json.Marshal(c.PodSecurity)
			if err != nil {
				t.Fatal(err)
			}
			got, err := load.LoadFromData(raw)
			if err != nil || got.Defaults.Enforce != tc.enforce || strings.Join(got.Exemptions.Namespaces, " ") != tc.exempt {
				t.Errorf("got %+v, %v; want %s except in %q", got, err, tc.enforce, tc.exempt)
			}
		})
	}
}

func TestLoad_RejectsUnusableFile(t *testing.T) {
	for _, content := range []string{"plugins: [", admissionHeader + "- {name: PodSecurity, path: missing.yaml}"} {
		path := writeFile(t, t.TempDir(), "admission.yaml", content)
		if _, err := Load(path, security.Standard); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: got %v, want an error that names the file", content, err)
		}
	}
}
