package hostcheck

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
)

func TestOCIRuntime_WarnsIfTheSettingHasNoEffect(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "crun"), nil, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	for _, c := range []struct{ configured, effective, wantWarning string }{
		{"runc", "runc", ""},
		{"runc", "/usr/bin/nvidia-container-runtime", ""},
		{"runc", "", ""},
		{"crun", "crun", ""},
		{"crun", "runc", "ociRuntime is crun, but containerd starts new pods with runc"},
		{"runc", "crun", "ociRuntime is runc, but containerd starts new pods with crun"},
		{"crun", filepath.Join(dir, "removed", "crun"), "not installed"},
	} {
		got := OCIRuntime(containerdinfo.Settings{OCIRuntime: c.effective}, c.configured)
		if (got.Status == health.StatusOK) != (c.wantWarning == "") || !strings.Contains(got.Message, c.wantWarning) {
			t.Errorf("%+v: got %s (%v)", c, got.Status, got)
		}
	}
}

func TestOCIRuntime_WarnsIfCrunIsNeededButMissing(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for _, c := range []struct{ configured, startedWith, wantWarning string }{
		{"runc", "", ""},
		{"runc", "crun", "cannot be stopped"},
		{"crun", "", "ociRuntime is crun, which is not installed"},
	} {
		record := filepath.Join(dir, "runtime")
		if err := os.WriteFile(record, []byte(c.startedWith), 0o600); err != nil {
			t.Fatal(err)
		}
		got := checkOCIRuntime(containerdinfo.Settings{OCIRuntime: "runc"}, c.configured, record)
		if (got.Status == health.StatusOK) != (c.wantWarning == "") || !strings.Contains(got.Message, c.wantWarning) {
			t.Errorf("%+v: got %s (%v)", c, got.Status, got)
		}
	}
}
