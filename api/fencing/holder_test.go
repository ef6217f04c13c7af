package fencing

import (
	"testing"
	"time"
)

func TestHolder_NewLeaseAfterRestore(t *testing.T) {
	for name, c := range map[string]struct {
		answered    time.Duration
		wantCleanup bool
	}{
		"WhileTheOldLeaseIsValid": {answered: Duration - time.Second},
		"AfterTheOldLeaseExpired": {answered: Duration, wantCleanup: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := Holder{ID: "boot", Lease: "old", Armed: true, Expiry: Duration, Witnesses: []WitnessRef{{Node: "b"}}}
			req := h.NewRequest(nil, false)
			lease, _, err := Sync(Lease{}, req, nil, "new") // No other node has registered its witness yet.
			if err != nil {
				t.Fatal(err)
			}
			h.Synced(req, SyncResponse{Lease: lease}, c.answered-time.Second, c.answered)
			if got := h.Cleanup != ""; got != c.wantCleanup {
				t.Errorf("cleanup needed: got %v, want %v", got, c.wantCleanup)
			}
			if got := h.Blocked(time.Hour); got != c.wantCleanup {
				t.Errorf("pods blocked if the control plane answers no further request: got %v, want %v", got, c.wantCleanup)
			}
		})
	}
}
