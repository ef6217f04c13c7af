package hostprobe

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
)

func TestDescribeShortage_Thresholds(t *testing.T) {
	for name, test := range map[string]struct {
		stat unix.Statfs_t
		want string
	}{
		"large disk with 1% free":  {unix.Statfs_t{Blocks: 1e6, Bavail: 1e4}, ""},
		"small disk with 50% free": {unix.Statfs_t{Blocks: 500, Bavail: 250}, ""},
		"no blocks":                {unix.Statfs_t{Blocks: 500, Bavail: 20}, "20 MiB of 500 MiB free"},
		"no inodes":                {unix.Statfs_t{Blocks: 500, Bavail: 250, Files: 9000, Ffree: 3}, "3 of 9000 inodes free"},
	} {
		test.stat.Bsize = 1 << 20
		if got := describeShortage(test.stat); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestCheckLatency_ComparesWithTheLimit(t *testing.T) {
	dir := t.TempDir()
	if got := checkLatency("a", dir, time.Hour).Warning; got != nil {
		t.Errorf("got %+v, want no warning", got)
	}
	if got := checkLatency("a", dir, 0).Warning; got == nil || got.Code != health.DiskSlow {
		t.Errorf("got %+v, want disk-slow", got)
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("got %v and the error %v, want an empty directory", files, err)
	}
}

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
