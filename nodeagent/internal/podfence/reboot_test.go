package podfence

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// newStuckFixture has a cleanup that has timed out while the quorum needs this host.
func newStuckFixture(t *testing.T) *fixture {
	f := newLeasedFixture(t)
	f.cfg.CleanupTimeout = 50 * time.Millisecond
	f.restart()
	f.mount("db", remoteVolume)
	f.with(func() { f.releaseErr, f.quorumErr = errRefused, errRefused })
	f.loseLease()
	f.await("problem")
	if got := f.history(); slices.Contains(got, "reboot") {
		t.Fatalf("got %q, want no reboot while the quorum needs this host", got)
	}
	return f
}

func TestReboot_WaitsForTheQuorumAndSyncsFirst(t *testing.T) {
	f := newStuckFixture(t)
	f.with(func() { f.quorumErr = nil })
	f.await("reboot")
	if got := f.history(); !slices.Contains(got[:slices.Index(got, "reboot")], "sync") {
		t.Errorf("got %q, want a sync before the reboot", got)
	}
}

func TestReboot_CleanupCanFinishDuringTheWait(t *testing.T) {
	f := newStuckFixture(t)
	f.with(func() { f.releaseErr = nil })
	f.await("open filter")
}

func TestReboot_CleanupCanFinishDuringTheSync(t *testing.T) {
	f := newFixture(t)
	synctest.Test(t, func(t *testing.T) {
		syncing, cfg := make(chan struct{}), f.cfg
		cfg.Sync = func(context.Context) error { close(syncing); time.Sleep(10 * time.Second); return nil }
		m := New(cfg)
		plan := m.discardPlan(nil)
		plan.Stop = func(context.Context) error { <-syncing; return nil }
		if done := m.discardOrReboot(t.Context(), "first", plan); !done || len(f.history()) > 0 {
			t.Errorf("got %t and the calls %q, want a finished cleanup without a reboot or a problem", done, f.history())
		}
	})
}
