package fencingagent

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

func TestAgent_FollowsTheLeaseTime(t *testing.T) {
	withCluster(t, func(_ *testing.T, n *node) {
		for _, leaseTime := range []time.Duration{40 * time.Second, 15 * time.Second, fencing.Duration} {
			n.locked(func() { n.leaseTime = leaseTime })
			n.staysUp(fencing.SyncInterval + 2*time.Second)
			n.holdsFor(tick, "the record has the lease time", func() bool { return n.record.Revocable() && n.record.LeaseTime() == leaseTime })
			n.locked(func() { n.isolated = true })
			n.crash()
			n.start()
			n.staysUp(leaseTime - 2*time.Second)
			time.Sleep(2*time.Second + tick)
			n.holdsFor(5*time.Second, "the pod is stopped", func() bool { return n.stopped(database) && !n.wasReset() })
			n.locked(func() { n.isolated = false })
			n.waitFor("the pod runs", func() bool { return n.runs(database) })
		}
	})
}
