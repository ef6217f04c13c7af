//go:build cluster

package testbed

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestStart_KeepsTheLogsOfAFailedInstallation(t *testing.T) {
	prerequisite.Root(t)
	t.Setenv("KEEP", "")
	t.Setenv("REUSE", "")
	spec := Spec{Name: t.Name(), WithoutRepository: true, BeforeInstall: func(b *Testbed) error {
		return b.Stream(t.Context(), `mkdir -p "$TRIPOD_STATE/logs"; touch "$TRIPOD_STATE/logs/up.log"; exit 7`)
	}}
	b := configure(spec)
	t.Cleanup(func() { Must(t, os.RemoveAll(b.Logs)) })
	_, err := Start(t.Context(), spec)
	wantError(t, err, "exit status 7")
	if _, err := os.Stat(filepath.Join(b.Logs, "up.log")); err != nil {
		t.Errorf("got %v, want the installation's log", err)
	}
	if _, err := os.Stat(b.Fleet.Dir); !os.IsNotExist(err) {
		t.Errorf("%s: got %v, want it to be removed", b.Fleet.Dir, err)
	}
}
