package applications

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// installWithJob installs a version that has an ordinary Job, and checks whether that Job is held.
func (c *testCluster) installWithJob(version string, wantHeld bool) {
	c.Helper()
	c.deleteJob("import-" + version)
	c.installChart(version, nonHookObject("", job("import-"+version)))
	c.wantHeld("import-"+version, wantHeld)
}

// deleteJob deletes a Job as its ttlSecondsAfterFinished or an operator would.
func (c *testCluster) deleteJob(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.objects, "Job/"+name)
}

func (c *testCluster) wantHeld(name string, wantHeld bool) {
	c.Helper()
	want := "<nil>"
	if wantHeld {
		want = "true"
	}
	c.wantField("Job/"+name, "spec.suspend", want)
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

// installEdit installs files without a package version, and checks whether their Job is held.
func (c *testCluster) installEdit(edit string, wantHeld bool) {
	c.Helper()
	c.deleteJob("import-" + edit)
	c.install("shop.yaml", job("import-"+edit))
	c.wantHeld("import-"+edit, wantHeld)
}

func TestRestore_NewHostHoldsEveryVersionUntilTheOperatorEndsTheHold(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installWithJob("1", false)
		c.restoreOnNewHost(c.snapshot(), LostChanges{UnknownAt: time.Now()})
		c.installWithJob("1", true)
		c.installWithJob("2", true)
		c.advanceClock(25 * time.Hour)
		c.installWithJob("3", true)
		c.installEdit("a", true)
		if got := strings.Join(c.status("shop").Warnings, "\n"); !strings.Contains(got, EndHoldAdvice) {
			c.Errorf("got the warnings %q, want the command that ends the hold", got)
		}
		c.history.Lost = LostChanges{}
		if got := strings.Join(c.status("shop").Warnings, "\n"); strings.Contains(got, EndHoldAdvice) {
			c.Errorf("got the warnings %q, want no advice to end a hold that has ended", got)
		}
		c.installEdit("a", true) // as on a second peer
		if advice := decodeRecord(c.shopRecord()).createJobAgainAdvice(); !strings.Contains(advice, "held back") {
			c.Errorf("got the advice %q, want it to say that the Job is held back again", advice)
		}
		c.installWithJob("4", false)
	})
}

func TestRestore_HoldsEachEditUpToTheKnownOne(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installEdit("a", false)
		restore, old := c.snapshot(), c.shopRecord()
		c.installEdit("b", false)
		c.installEdit("c", false)
		var lost LostChanges
		lost.AddVersion(old, c.shopRecord(), time.Now())
		c.restoreOnNewHost(restore, lost)
		c.installEdit("b", true)
		c.installEdit("c", true)
		c.installEdit("d", false)
	})
}

func TestRestore_HoldsADowngradeToTheSnapshotsVersion(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installWithJob("2", false)
		restore, old := c.snapshot(), c.shopRecord()
		c.installWithJob("3", false)
		c.history.Lost.AddVersion(old, c.shopRecord(), time.Now())
		c.restoreWithoutObjects(restore)
		c.wantHeld("import-3", true)
		c.installWithJob("2", true)
		c.installWithJob("2", true) // as on a second peer
		c.installWithJob("4", false)
	})
}

// However often the cluster is restored, and whatever the operator installs afterwards, no upgrade runs its Job twice.
func TestProperty_RepeatedUpgradesRunNoJobTwice(t *testing.T) {
	property.Check(t, 30, func(r *rapid.T) {
		type round struct {
			upgrades, snapshotAt int
			isStateLost          bool
		}
		isPackage := rapid.Bool().Draw(r, "isPackage")
		rounds := rapid.SliceOfN(rapid.Custom(func(r *rapid.T) round {
			upgrades := rapid.IntRange(1, 4).Draw(r, "upgrades")
			return round{upgrades, rapid.IntRange(0, upgrades-1).Draw(r, "snapshotAt"), rapid.Bool().Draw(r, "isStateLost")}
		}), 1, 4).Draw(r, "rounds")
		var repeated []int
		withTestCluster(t, func(c *testCluster) {
			version, hasRun := 0, map[int]bool{}
			upgrade := func() {
				version++
				name, packageVersion := fmt.Sprint("import-", version), ""
				if isPackage {
					packageVersion = fmt.Sprint(version)
				}
				c.installChart(packageVersion, nonHookObject("", job(name)))
				if !isHeld(c.object("Job/"+name)) && hasRun[version] {
					repeated = append(repeated, version)
				}
				hasRun[version] = true
			}
			upgrade()
			for _, round := range rounds {
				for range round.snapshotAt {
					upgrade()
				}
				restore, old, snapshotVersion := c.snapshot(), c.shopRecord(), version
				for range round.upgrades - round.snapshotAt {
					upgrade()
				}
				lost := LostChanges{UnknownAt: time.Now()}
				if !round.isStateLost {
					lost = c.history.Lost
					lost.AddVersion(old, c.shopRecord(), time.Now())
				}
				c.restoreOnNewHost(restore, lost)
				version = snapshotVersion
			}
			for hasRun[version+1] {
				upgrade()
			}
		})
		if len(repeated) > 0 {
			r.Fatalf("the Jobs of the versions %v ran again", repeated)
		}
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
		c.installWithJob("1", true)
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
