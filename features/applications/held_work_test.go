package applications

import (
	"os"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const seedPod = "{apiVersion: v1, kind: Pod, metadata: {name: seed}, spec: {restartPolicy: Never}}"

func (c *testCluster) installShop() {
	c.Helper()
	c.installChart("1", newHookObject(job("migrate"), "pre-install", 0, hookSucceeded),
		nonHookObject("", job("import")), nonHookObject("", seedPod), nonHookObject("", configMap("app", "")))
}

// restoreWithoutObjects restores the records and deletes all objects. The peer's directory stays as it is.
func (c *testCluster) restoreWithoutObjects(restoreRecords func()) {
	c.mu.Lock()
	clear(c.objects)
	c.mu.Unlock()
	c.takeHistory()
	restoreRecords()
	c.syncDirectory()
}

// restoreToBeforeInstallation leaves the application waiting at its first hook.
func (c *testCluster) restoreToBeforeInstallation() {
	c.Helper()
	restore := c.snapshot()
	c.installShop()
	c.wantField("Job/migrate", "spec.suspend", "<nil>")
	c.finishJob("migrate", "Complete")
	c.wantField("Job/import", "spec.suspend", "<nil>")
	c.restoreWithoutObjects(restore)
	c.advanceClock(2 * DefaultHookTimeout)
	c.wantField("Job/migrate", "spec.suspend", "true")
	c.wantHistory("+Job/migrate")
	if s := c.status("shop"); s.State != Applying || !strings.Contains(s.Waiting, "kubectl -n default delete job migrate") {
		c.Errorf("got %+v, want it to wait for a decision on the hook", s)
	}
}

func TestRestore_JobsOfANewerApplicationWaitForTheOperator(t *testing.T) {
	for name, decide := range map[string]func(*testCluster){
		"hook is skipped": func(c *testCluster) {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.objects, "Job/migrate")
		},
		"hook is started": func(c *testCluster) {
			c.applyAs("kubectl", "{apiVersion: batch/v1, kind: Job, metadata: {name: migrate}, spec: {template: t, suspend: false}}", false)
			c.advanceClock(time.Minute)
			c.wantField("ConfigMap/app", "kind", "absent")
			c.finishJob("migrate", "Complete")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withTestCluster(t, func(c *testCluster) {
				c.restoreToBeforeInstallation()
				decide(c)
				c.settle()
				for range 2 { // Applying the objects again releases nothing.
					c.wantState("shop", Applied, "")
					c.wantField("Job/import", "spec.suspend", "true")
					c.wantField("Pod/seed", "spec.schedulingGates", "[map[name:"+SuspendedLabel+"]]")
					if got := c.status("shop").Warnings; len(got) != 2 {
						c.Errorf("got the warnings %q, want one for the Job and one for the pod", got)
					}
					c.installShop()
				}
			})
		})
	}
}

func TestRestore_HeldHookDoesNotDelayTheNextVersion(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.restoreToBeforeInstallation()
		c.installChart("2", nonHookObject("", job("import")))
		c.wantHistory("-Job/migrate +Job/import")
		c.wantField("Job/import", "spec.suspend", "<nil>")
	})
}

func TestRestore_HoldsTheRestOfAnUnfinishedInstallation(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installShop()
		c.stopLeader()
		secrets := c.kube.CoreV1().Secrets(metav1.NamespaceSystem)
		record, err := secrets.Get(c.Context(), secretPrefix+"shop", metav1.GetOptions{})
		must(c.T, err)
		if changed, err := HoldUnfinishedChange(record); err != nil || !changed {
			c.Fatalf("got %v, %v, want the record changed", changed, err)
		}
		_, err = secrets.Update(c.Context(), record, metav1.UpdateOptions{})
		must(c.T, err)
		c.startLeader()
		c.finishJob("migrate", "Complete")
		c.wantField("Job/import", "spec.suspend", "true")
	})
}

// A directory that is copied to another peer with its modification times includes the ledger.
func TestSync_CopiedLedgerHoldsNoJob(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.installShop()
		c.peers["copy"] = "second"
		must(c.T, c.newWatcher("copy", c.watcher.Dir).SyncAll(c.Context()))
		c.settle()
		c.finishJob("migrate", "Complete")
		c.wantField("Job/import", "spec.suspend", "<nil>")
	})
}

// A package gives its files the same stamp each time that it is installed.
func TestRestore_LaterReturnToTheHeldVersionRunsItsJobs(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.restoreToBeforeInstallation()
		path := c.manifestPath("shop.yaml")
		saved := c.TempDir() + "/shop.yaml"
		must(c.T, os.Rename(path, saved))
		c.installChart("2", nonHookObject("", configMap("app", "")))
		must(c.T, os.Rename(saved, path))
		c.syncDirectory()
		c.wantField("Job/import", "spec.suspend", "<nil>")
	})
}
