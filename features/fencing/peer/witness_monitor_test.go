package peer

import (
	"strings"
	"testing"
	"time"
)

func TestWitnessMonitor_WarnsAboutFirewallButNotAboutDeadHost(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		go c.peers[1].monitorWitnesses(t.Context())
		c.change(func(h *testHost) { h.blocksPeers = true }, "n2")
		c.change(disconnect, "n3")
		c.advance(time.Minute)
		if got := strings.Join(c.peers[1].Warnings(), "\n"); strings.Count(got, "cannot reach") != 1 || !strings.Contains(got, "witness on node n2") {
			t.Errorf("got the warnings %q, want only n2 reported as an unreachable witness", got)
		}
		c.change(func(h *testHost) { h.blocksPeers, h.down = false, false }, "n2", "n3")
		c.advance(2 * probeRoundInterval)
		if got := c.peers[1].Warnings(); len(got) > 0 {
			t.Errorf("got the warnings %q after the repair, want none", got)
		}
	})
}
