//go:build cluster

package fencing

import (
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/test/fencing/internal/storage"
)

// This control experiment shows that only fencing keeps two instances apart in the other tests. With fencing off, an
// operator wrongly declares a disconnected host dead.
func TestChecker_FindsTwoWritersWithoutFencing(t *testing.T) {
	if testing.Short() {
		t.Skip("the short run has only one failover")
	}
	useFleet(t)
	victim, survivor := firstHost, firstHost.next()
	survivor.run(t, "controld fencing disable")
	volume := deployWorkloads(t)
	writers := startWriters(t, failoverRequestTimeout)
	writers.waitForProgress(t)
	survivor.becomeLeader(t)
	startAttacher(t, survivor)
	old := waitForPod(t, survivor.client(t), "db", victim)

	must(t, site.Cut(t.Context(), int(victim)))
	survivor.kubectl(t, "taint", "node", victim.name(), v1.TaintNodeOutOfService+"=nodeshutdown:NoExecute")
	survivor.kubectl(t, "delete", "pod", "--force", "--field-selector=spec.nodeName="+victim.name(), "--selector=app=db")
	writers.waitForCommit(t, "a commit by a new instance", func(c commit) bool { return c.instance != old.UID })
	must(t, volume.Check())

	must(t, site.Heal(t.Context(), int(victim)))
	waitFor(t, "the checker to report the old instance", func() error {
		if !errors.Is(volume.Check(), storage.ErrTwoWriters) {
			return errors.New("it reports no violation")
		}
		return nil
	})
	t.Logf("the checker reports: %v", volume.Check())
	survivor.kubectl(t, "taint", "node", victim.name(), v1.TaintNodeOutOfService+"-")
	waitFor(t, "a healthy cluster", site.Whole)
}
