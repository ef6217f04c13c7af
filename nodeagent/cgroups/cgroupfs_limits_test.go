package cgroups

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func checkFiles(t *testing.T, dir string, contents map[string]string) {
	t.Helper()
	for file, want := range contents {
		if got, err := os.ReadFile(filepath.Join(dir, file)); err != nil || strings.TrimSpace(string(got)) != want {
			t.Errorf("%s: got %q, %v; want %q", file, got, err, want)
		}
	}
}

func TestEnsureV2_SetsCPUAndMemoryIfPIDLimitFails(t *testing.T) {
	m := &Manager{root: t.TempDir(), v2: true}
	fakeV2Cgroups(t, m.root, "", "pod")
	must(t, os.Mkdir(m.root+"/pod/pids.max", 0o755)) // A directory rejects every write.
	err := m.ensureV2("/pod", Limits{CPUShares: 1024, MemoryBytes: 4096, Pids: 10})
	if err == nil || !strings.Contains(err.Error(), "pids.max") {
		t.Errorf("got %v, want an error about pids.max", err)
	}
	checkFiles(t, m.root+"/pod", map[string]string{"cpu.weight": "39", "memory.max": "4096"})
}

func TestEnsureV1_UnlimitedMemoryLeavesSwapLimit(t *testing.T) {
	m := &Manager{v1: map[string]string{"cpu": t.TempDir(), "memory": t.TempDir()}}
	dir := m.v1["memory"] + "/pod"
	put(t, dir+"/memory.limit_in_bytes", "4096")
	put(t, dir+"/memory.memsw.limit_in_bytes", "8192")
	must(t, m.ensureV1("/pod", Limits{}))
	checkFiles(t, dir, map[string]string{"memory.limit_in_bytes": "-1", "memory.memsw.limit_in_bytes": "8192"})
}
