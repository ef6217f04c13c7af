package power

import (
	"context"
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/api/machine"
)

func TestPowerOff_PeerWaitsForTheDisruptionLock(t *testing.T) {
	c, _, sim := newRedfishCluster(t)
	c.voters = map[string]bool{nodeName: true, "b": true, "c": true}
	held := errors.New("another peer is restarting")
	c.LockPeer = func(context.Context, string, string) error { return held }
	c.submit(off)
	if got := c.step().Request; got.Phase != machine.Pending || got.Message != held.Error() || len(sim.Resets()) > 0 {
		t.Fatalf("got %+v and the resets %q, want a request that waits with the reason", *got, sim.Resets())
	}
	held = nil
	c.finish("")
}
