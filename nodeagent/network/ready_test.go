package network

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

// A single failed sync must not make the node NotReady, which would remove its pods from their Services.
func TestReady_ToleratesTransientFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Network{log: slog.New(slog.DiscardHandler), ready: errors.New("not set up yet")}
		broken := errors.New("no interface has the address")
		if n.setReady(broken); !errors.Is(n.Ready(), broken) {
			t.Errorf("before the first success: Ready = %v, want the sync error", n.Ready())
		}
		n.setReady(nil)
		for range 3 { // failures with successes between them
			n.setReady(broken)
			time.Sleep(patience - time.Second)
			n.setReady(broken)
			if err := n.Ready(); err != nil {
				t.Errorf("after %s: Ready = %v, want nil", patience-time.Second, err)
			}
			n.setReady(nil)
		}
		n.setReady(broken)
		time.Sleep(patience)
		if n.setReady(broken); !errors.Is(n.Ready(), broken) {
			t.Errorf("after %s: Ready = %v, want the sync error", patience, n.Ready())
		}
		if n.setReady(nil); n.Ready() != nil {
			t.Errorf("after recovery: Ready = %v, want nil", n.Ready())
		}
	})
}
