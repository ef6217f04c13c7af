package hostidentity

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/preflight"
)

func TestCheck_RefusesAnotherMachineUntilConfirmed(t *testing.T) {
	const present, absent = "127.0.0.1", "198.51.100.77"
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, firmware, sources := t.TempDir(), filepath.Join(t.TempDir(), "uuid"), systemUUIDSources
	systemUUIDSources = []string{firmware + ".unreadable", firmware}
	t.Cleanup(func() { systemUUIDSources = sources })
	confirm := func(dir string) error { return os.Remove(File(dir)) }
	for _, start := range []struct {
		name, address, machineID, uuid string
		before                         func(dir string) error
		want                           preflight.Status
	}{
		{"state without a record", absent, "x", "x", nil, preflight.OK},
		{"a release that records no UUID", present, "a", "", nil, preflight.OK},
		{"the original", present, "a", "u", nil, preflight.OK},
		{"the original without its address", absent, "a", "U", nil, preflight.OK},
		{"the original without its UUID", present, "a", "", nil, preflight.OK},
		{"a clone", absent, "b", "v", nil, preflight.Failed},
		{"a clone with the machine ID", absent, "a", "v", nil, preflight.Failed},
		{"a clone with the address", present, "b", "", nil, preflight.Failed},
		{"a clone with both", present, "a", "v", nil, preflight.Failed},
		{"that clone again", present, "a", "v", nil, preflight.Failed},
		{"a confirmed spare server", present, "a", "w", confirm, preflight.OK},
		{"the spare server again", present, "a", "w", nil, preflight.OK},
		{"the former server", present, "a", "u", nil, preflight.Failed},
		{"a known clone that takes the address", present, "a", "w", MarkClone, preflight.Failed},
	} {
		must(os.WriteFile(firmware, []byte(start.uuid+"\n"), 0o600))
		if start.before != nil {
			must(start.before(dir))
		}
		id := peer.Identity{Name: "a", Address: start.address}
		if got := Check(dir, id, start.machineID); got.Status != start.want {
			t.Errorf("%s: got %s (%s), want %s", start.name, got.Status, got, start.want)
		}
		must(Record(dir, id, start.machineID))
	}
}
