package featuregates

import (
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// The tests that compare Verdicts with upstream's list are in package apiserver, where all gates are registered.

var gateReferencePattern = regexp.MustCompile(`features\.(\w+)`)

func TestVerdicts_ReplacedComponentsReadNoAPIServerGate(t *testing.T) {
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "k8s.io/kubernetes").Output()
	if err != nil {
		t.Fatal(err)
	}
	upstream := os.DirFS(strings.TrimSpace(string(dir)))
	for _, component := range []string{"cmd/kube-controller-manager", "pkg/controller", "pkg/kubelet", "pkg/proxy", "pkg/scheduler", "pkg/volume"} {
		references := 0
		err := fs.WalkDir(upstream, component, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(upstream, path)
			if err != nil {
				return err
			}
			for _, match := range gateReferencePattern.FindAllSubmatch(source, -1) {
				references++
				if name := string(match[1]); Verdicts[name] == APIServerOnly {
					t.Errorf("upstream's %s reads %s, so that gate needs another verdict than APIServerOnly", path, name)
				}
			}
			return nil
		})
		if err != nil || references == 0 {
			t.Errorf("%s: got %d references to gates and the error %v, want some and no error", component, references, err)
		}
	}
}
