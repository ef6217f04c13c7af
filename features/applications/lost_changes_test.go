package applications

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// installWithJob installs a version that has an ordinary Job, and checks whether that Job is held.
func (c *testCluster) installWithJob(version string, wantHeld bool) {
	c.Helper()
	c.mu.Lock()
	delete(c.objects, "Job/import-"+version) // as after its ttlSecondsAfterFinished
	c.mu.Unlock()
	c.installChart(version, nonHookObject("", job("import-"+version)))
	want := "<nil>"
	if wantHeld {
		want = "true"
	}
	c.wantField("Job/import-"+version, "spec.suspend", want)
}

func (c *testCluster) restoreOnNewHost(restoreRecords func(), lost LostChanges) {
	c.watcher, c.history.Lost = c.newWatcher("1", c.TempDir()), lost
	c.restoreWithoutObjects(restoreRecords)
}

func (c *testCluster) shopRecord() *v1.Secret {
	c.Helper()
	record, err := c.kube.CoreV1().Secrets(metav1.NamespaceSystem).Get(c.Context(), secretPrefix+"shop", metav1.GetOptions{})
	must(c.T, err)
	return record
}

func TestRestore_NewHostHoldsVersionsUntilTheApplicationHasCaughtUp(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installWithJob("1", false)
		c.restoreOnNewHost(c.snapshot(), LostChanges{UnknownAt: time.Now()})
		c.installWithJob("1", true)
		c.advanceClock(2 * catchUpTime) // The snapshot's own version says nothing about the lost ones.
		c.installWithJob("2", true)
		c.installWithJob("3", true)
		c.advanceClock(catchUpTime)
		c.installWithJob("4", false)
	})
}

func TestRestore_NewHostHoldsTheHooksOfAnApplicationThatTheSnapshotLacks(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.restoreOnNewHost(c.snapshot(), LostChanges{UnknownAt: time.Now()})
		c.installShop()
		c.wantField("Job/migrate", "spec.suspend", "true")
	})
}

func TestRestore_HoldsOnlyTheKnownVersionOfALostPeer(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		restore := c.snapshot()
		c.installWithJob("1", false)
		latest := c.shopRecord()
		var lost LostChanges
		if lost.AddVersion(latest, latest, time.Now()); len(lost.Versions) > 0 {
			c.Errorf("got %v for an application that has not changed, want no lost version", lost)
		}
		lost.AddVersion(nil, latest, time.Now())
		c.restoreOnNewHost(restore, lost)
		c.installWithJob("1", true)
		c.installWithJob("2", false)
		c.installWithJob("1", false)
	})
}

func TestRestore_HoldsEachVersionUpToTheKnownOne(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installWithJob("1", false)
		restore, old := c.snapshot(), c.shopRecord()
		for _, version := range []string{"2", "9", "10"} {
			c.installWithJob(version, false)
		}
		var lost LostChanges
		lost.AddVersion(old, c.shopRecord(), time.Now())
		c.restoreOnNewHost(restore, lost)
		for _, version := range []string{"2", "9", "10"} {
			c.installWithJob(version, true)
			c.advanceClock(2 * catchUpTime)
		}
		c.installWithJob("11", false)
		c.installWithJob("9", false)
	})
}

func TestRestore_SecondRestoreKeepsTheNewestLostVersion(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installWithJob("1", false)
		restore, old := c.snapshot(), c.shopRecord()
		c.installWithJob("2", false)
		c.installWithJob("3", false)
		var lost LostChanges
		lost.AddVersion(old, c.shopRecord(), time.Now())
		c.restoreOnNewHost(restore, lost)
		c.installWithJob("2", true)
		lost.AddVersion(old, c.shopRecord(), time.Now())
		c.restoreOnNewHost(restore, lost)
		c.installWithJob("2", true)
		c.installWithJob("3", true)
		c.installWithJob("4", false)
	})
}

func TestRestore_InstallingAWaitingVersionAgainReleasesNoJob(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.restoreToBeforeInstallation()
		c.installShop()
		c.mu.Lock()
		delete(c.objects, "Job/migrate")
		c.mu.Unlock()
		c.settle()
		c.wantField("Job/import", "spec.suspend", "true")
	})
}

func TestRestore_InstallingAgainStartsAPodThatCannotBeHeld(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		const pod = "{apiVersion: v1, kind: Pod, metadata: {name: seed}, spec: {restartPolicy: Never, nodeName: a}}"
		c.restoreOnNewHost(c.snapshot(), LostChanges{UnknownAt: time.Now()})
		c.install("shop.yaml", pod)
		c.wantField("Pod/seed", "kind", "absent")
		c.install("shop.yaml", pod)
		c.wantField("Pod/seed", "kind", "Pod")
	})
}

func TestSync_LedgerOfAnotherClusterHoldsNoJob(t *testing.T) {
	for _, test := range []struct {
		name          string
		target        ClusterHistory
		lacksIdentity bool
	}{
		{name: "new cluster", target: ClusterHistory{ID: "other"}},
		{name: "recovered cluster", target: ClusterHistory{ID: "other", IsRestored: true}},
		{name: "ledger of an earlier release", target: ClusterHistory{ID: "other"}, lacksIdentity: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				becomeEmpty := c.snapshot()
				c.installWithJob("1", false)
				if test.lacksIdentity {
					text, err := json.Marshal(readLedger(c.watcher.Dir, "1", c.history.ID, nil))
					must(c.T, err)
					must(c.T, os.WriteFile(c.manifestPath(ledgerFile), text, 0o600))
				}
				c.restoreWithoutObjects(func() {
					becomeEmpty()
					c.history = test.target
				})
				c.wantField("Job/import-1", "spec.suspend", "<nil>")
			})
		})
	}
}
