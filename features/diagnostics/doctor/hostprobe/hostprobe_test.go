package hostprobe

import (
	"path/filepath"
	"slices"
	"testing"
)

func TestOnePerFileSystem_IgnoresMissingDirectories(t *testing.T) {
	dir := t.TempDir()
	if got := onePerFileSystem([]string{filepath.Join(dir, "missing"), dir, t.TempDir()}); !slices.Equal(got, []string{dir}) {
		t.Errorf("got %q, want only %s", got, dir)
	}
}

func TestEvidenceOfUse_IgnoresIdleInterfaces(t *testing.T) {
	for state, want := range map[linkState]bool{
		{kind: "device", enabled: true, bond: "bond0"}:           true,
		{kind: "vlan", enabled: true, address: "192.0.2.1/24"}:   true,
		{kind: "device", enabled: true, hadCarrier: true}:        true,
		{kind: "device", enabled: true}:                          false,
		{kind: "device", hadCarrier: true}:                       false,
		{kind: "bridge", enabled: true, address: "192.0.2.1/24"}: false,
		{kind: "veth", enabled: true, hadCarrier: true}:          false,
	} {
		if got := state.evidenceOfUse(); (got != "") != want {
			t.Errorf("%+v: got %q, want evidence: %v", state, got, want)
		}
	}
}
