package pools

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestOpen_RejectsSharedDirectory(t *testing.T) {
	prerequisite.LoopDevices(t)
	state, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(filepath.Join(state, Folder), link); err != nil {
		t.Fatal(err)
	}
	open := func(specs ...Spec) func(string) string {
		all := Open(Config{Pools: specs, StateDir: state, Spare: func(int64) int64 { return 0 }, Log: slog.New(slog.DiscardHandler)})
		return func(name string) string { return all[name].Pool(t.Context()).Message }
	}
	poolMessage := open(Spec{Name: "default"}, Spec{Name: "a", Directory: filepath.Join(state, Folder)}, Spec{Name: "b", Directory: link})
	if got := poolMessage("default"); got != "" {
		t.Error(got)
	}
	for _, name := range []string{"a", "b"} {
		if got := poolMessage(name); !strings.Contains(got, "is also the directory of pool default") {
			t.Errorf("pool %s: got %q, want a conflict with pool default", name, got)
		}
	}
	// A pool that was renamed can keep its directory.
	if got := open(Spec{Name: "b", Directory: link})("b"); got != "" {
		t.Error(got)
	}
}
