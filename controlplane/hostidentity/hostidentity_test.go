package hostidentity

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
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
		want                           health.Status
	}{
		{"state without a record", absent, "x", "x", nil, health.StatusOK},
		{"a release that records no UUID", present, "a", "", nil, health.StatusOK},
		{"the original", present, "a", "u", nil, health.StatusOK},
		{"the original without its address", absent, "a", "U", nil, health.StatusOK},
		{"the original without its UUID", present, "a", "", nil, health.StatusOK},
		{"a clone", absent, "b", "v", nil, health.StatusFailed},
		{"a clone with the machine ID", absent, "a", "v", nil, health.StatusFailed},
		{"a clone with the address", present, "b", "", nil, health.StatusFailed},
		{"a clone with both", present, "a", "v", nil, health.StatusFailed},
		{"that clone again", present, "a", "v", nil, health.StatusFailed},
		{"a confirmed spare server", present, "a", "w", confirm, health.StatusOK},
		{"the spare server again", present, "a", "w", nil, health.StatusOK},
		{"the former server", present, "a", "u", nil, health.StatusFailed},
		{"a known clone that takes the address", present, "a", "w", MarkClone, health.StatusFailed},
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
