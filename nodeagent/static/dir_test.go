package static

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Editors and configuration management save a file by removing and recreating it.
func TestDir_RecreatedManifestKeepsPodRunning(t *testing.T) {
	d := &Dir{Path: t.TempDir(), Node: "n1"}
	file := filepath.Join(d.Path, "web.yaml")
	write := func() {
		t.Helper()
		if err := os.WriteFile(file, []byte(webManifest), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	remove := func() {
		t.Helper()
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	write()
	manifests, _ := d.Scan()
	pod := slices.Collect(maps.Values(manifests.Pods))[0]
	for i, step := range []struct {
		change func()
		want   bool
	}{
		{change: remove, want: true},
		{change: write, want: true},
		{change: func() {}, want: true},
		{change: remove, want: true},
		{change: func() {}, want: false},
	} {
		step.change()
		if manifests, _ := d.Scan(); manifests.Keeps(pod) != step.want {
			t.Errorf("scan %d: got a running pod: %t, want %t", i, !step.want, step.want)
		}
	}
}
