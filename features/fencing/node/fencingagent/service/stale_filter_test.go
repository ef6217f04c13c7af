package service

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestRemoveStaleFilter_OnlyWithoutAgentState(t *testing.T) {
	prerequisite.Programs(t, "nft")
	if nettest.ParallelProcess(t) {
		return
	}
	for runtimeDir, wantKept := range map[string]bool{t.TempDir(): true, filepath.Join(t.TempDir(), "absent"): false} {
		must(t, exec.Command("nft", "add", "table", "inet", packetfilter.Table).Run())
		must(t, RemoveStaleFilter(runtimeDir))
		tables, err := exec.Command("nft", "list", "tables").Output()
		must(t, err)
		if kept := strings.Contains(string(tables), packetfilter.Table); kept != wantKept {
			t.Errorf("%s: table kept: got %t, want %t", runtimeDir, kept, wantKept)
		}
	}
}
