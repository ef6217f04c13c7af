package bootstrap

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDetectSettings_SearchesWhereAddOnsInstallPlugins(t *testing.T) {
	debian := t.TempDir()
	for name, content := range map[string]string{"bridge": "", "containerd": "#!/bin/sh\necho containerd 1.6.20\n"} {
		if err := os.WriteFile(filepath.Join(debian, name), []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", debian)
	for want, dirs := range map[string][]string{"/opt/cni/bin": {debian, "/opt/cni/bin"}, debian: {debian, "/srv/cni"}} {
		if s, err := detectSettings(t.Context(), dirs, "/etc/cni/net.d"); err != nil || s.CNIBinDir != want {
			t.Errorf("cniBinDirs %v: got %q, %v, want %q", dirs, s.CNIBinDir, err, want)
		}
	}
}
