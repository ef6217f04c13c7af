package network

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
		t.Fatal(err)
	}
}

func removeFile(t *testing.T, path string) {
	t.Helper()
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
}

// setRuntimeCNIDirs makes the host's runtime report these directories, as containerd does.
func (h *host) setRuntimeCNIDirs(bin, conf string) {
	h.net.cfg.RuntimeInfo = func(context.Context) (map[string]string, error) {
		return map[string]string{"cniconfig": fmt.Sprintf(`{"PluginDirs":[%q],"PluginConfDir":%q,"PluginMaxConfNum":1}`, bin, conf)}, nil
	}
}

func TestPlugins_AreLinkedWhereTheRuntimeSearches(t *testing.T) {
	a := newSite(t, VXLANAuto).hosts[0]
	addOns := filepath.Join(t.TempDir(), "cni", "bin")
	a.net.plugins.configured = []string{a.cniBinDir, addOns}

	// A new host: the runtime searches the add-ons' directory, which does not exist yet.
	a.setRuntimeCNIDirs(addOns, a.cniConfDir)
	a.expectHint()
	if got := missingPlugins([]string{addOns}); got != nil {
		t.Errorf("got missing plugins %v, want none", got)
	}

	// An upgraded host: it searches the distribution's directory.
	a.setRuntimeCNIDirs(a.cniBinDir, a.cniConfDir)
	writeFile(t, filepath.Join(addOns, "flannel"), "flannel")
	removeFile(t, filepath.Join(addOns, "portmap"))
	writeFile(t, filepath.Join(addOns, "portmap"), "an add-on's portmap")
	if err := os.Symlink("/gone/tuning", filepath.Join(a.cniBinDir, "tuning")); err != nil { // an operator's
		t.Fatal(err)
	}
	a.expectHint()
	if got := missing([]string{a.cniBinDir}, "flannel"); got != nil {
		t.Errorf("got missing plugins %v, want none", got)
	}
	removeFile(t, filepath.Join(addOns, "flannel"))
	a.expectHint()
	if err := RemovePluginLinks([]string{addOns}); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]string{a.cniBinDir: "bridge host-local loopback portmap tuning", addOns: "portmap"} {
		if got := strings.Join(strings.Fields(a.sh("ls %s", dir)), " "); got != want {
			t.Errorf("%s: got %q, want %q", dir, got, want)
		}
	}

	// The health check looks where the runtime does.
	blocked := filepath.Join(addOns, "portmap", "bin")
	a.setRuntimeCNIDirs(blocked, "/etc/other.d")
	if err := a.runInside(func() error { return a.net.Sync(t.Context()) }); err == nil || !strings.Contains(err.Error(), "missing in "+blocked) {
		t.Errorf("got %v, want the plugins reported missing in %s", err, blocked)
	}
	if got := strings.Join(a.net.Hints(), "\n"); !strings.Contains(got, "/etc/other.d") {
		t.Errorf("got hints %q, want the runtime's configuration directory named", got)
	}
}
