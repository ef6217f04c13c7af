package applications

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestHooks_FinishedJobDoesNotRunAgainAfterRestore(t *testing.T) {
	for _, snapshotDuringHook := range []bool{false, true} {
		withTestCluster(t, func(c *testCluster) {
			secrets := c.kube.CoreV1().Secrets(metav1.NamespaceSystem)
			readRecord := func() *v1.Secret {
				record, err := secrets.Get(c.Context(), secretPrefix+"shop", metav1.GetOptions{})
				must(c.T, err)
				return record
			}
			install := func(version string) {
				c.installChart(version, newHookObject(job("migrate"), "pre-upgrade", 0, hookSucceeded), nonHookObject("", configMap("app", "v: v"+version)))
			}
			install("1")
			snapshot := readRecord()
			install("2")
			if snapshotDuringHook {
				snapshot = readRecord()
			}
			c.finishJob("migrate", "Complete")
			c.takeHistory()

			latest := readRecord()
			if KeepFinishedHooks(latest.DeepCopy(), latest) || !KeepFinishedHooks(snapshot, latest) {
				c.Error("want only the older record changed")
			}
			snapshot.ResourceVersion = latest.ResourceVersion
			_, err := secrets.Update(c.Context(), snapshot, metav1.UpdateOptions{})
			must(c.T, err)
			c.syncDirectory()
			c.wantHistory("")
			if s := c.status("shop"); s.State != Applied || s.Version != "2" {
				c.Errorf("got %+v, want version 2 applied", s)
			}

			install("1")
			install("2")
			c.wantHistory("+Job/migrate")
		})
	}
}
