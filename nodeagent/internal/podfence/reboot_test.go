package podfence

import (
	"slices"
	"testing"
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
