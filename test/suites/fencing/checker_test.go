//go:build cluster

package fencing

import (
	"errors"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
	"github.com/tripod-cluster/tripod/test/suites/fencing/internal/storage"
)

// This control experiment shows that only fencing keeps two instances apart in the other tests. With fencing off, an
// operator wrongly declares a disconnected host dead.
func TestChecker_FindsTwoWritersWithoutFencing(t *testing.T) {
	if testing.Short() {
		t.Skip("the short run has only one failover")
	}
	victim, survivor := firstHost, nextHost(firstHost)
	survivor.Run(t, "controld fencing disable")
	volume := deployWorkloads(t)
	writers := pgwriters.Start(t, bed, failoverRequestTimeout)
	writers.WaitForProgress(t)
	makeLeader(t, survivor)
	startAttacher(t, survivor)
	old := waitForPod(t, survivor.Client(t), "db", victim)

	victim.Cut(t)
	survivor.Kubectl(t, "taint", "node", victim.Name(), v1.TaintNodeOutOfService+"=nodeshutdown:NoExecute")
	survivor.Kubectl(t, "-n", namespace, "delete", "pod", "--force", "--field-selector=spec.nodeName="+victim.Name(), "--selector=app=db")
	writers.WaitForCommit(t, "a commit by a new instance", func(c pgwriters.Commit) bool { return c.Instance != old.UID })
	testbed.Must(t, volume.Check())

	victim.Heal(t)
	testbed.Await(t, "the checker reports the old instance", func() error {
		if !errors.Is(volume.Check(), storage.ErrTwoWriters) {
			return errors.New("it reports no violation")
		}
		return nil
	})
	t.Logf("the checker reports: %v", volume.Check())
	survivor.Kubectl(t, "taint", "node", victim.Name(), v1.TaintNodeOutOfService+"-")
	bed.AwaitHealthy(t)
}
