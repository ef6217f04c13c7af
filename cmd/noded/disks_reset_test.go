package main

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/cmd/noded/daemon"
	"github.com/tripod-cluster/tripod/features/disks/pools"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// An operator who resets a host in order to rejoin it expects to keep the volume data.
func TestReset_DeletesVolumesOnlyOnRequest(t *testing.T) {
	prerequisite.LoopDevices(t)
	cfg := config.Default()
	cfg.StateDir = t.TempDir()
	cfg.EvictionHard = map[string]config.Value{"nodefs.available": "0", "imagefs.available": "0"} // the test machine's disk may be nearly full
	pool := func() disks.Backend {
		return pools.Open(pools.Config{Pools: []pools.Spec{{Name: disks.DefaultPool}}, StateDir: cfg.StateDir, Log: slog.Default(), Spare: func(int64) int64 { return 0 }})[disks.DefaultPool]
	}
	if _, err := pool().Create(t.Context(), disks.VolumeSpec{Name: "pvc-1"}); err != nil {
		t.Fatal(err)
	}
	for _, deleteVolumes := range []bool{false, true} {
		var out bytes.Buffer
		if err := daemon.ResetStorage(t.Context(), cfg, deleteVolumes, &out); err != nil {
			t.Fatal(err)
		}
		if left, err := removeState(cfg); err != nil || len(left) > 0 {
			t.Fatalf("got leftover files %v, %v, want none", left, err)
		}
		all, err := pool().Volumes()
		if err != nil || len(all) == 1 == deleteVolumes || strings.Contains(out.String(), "keeps its 1 volumes") == deleteVolumes {
			t.Fatalf("delete=%v: got volumes %v, %v and output %q, want the volume kept and reported only without delete", deleteVolumes, all, err, out.String())
		}
	}
}
