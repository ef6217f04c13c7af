package applications

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestJobs_DeletedJobDoesNotRunAgainAfterRestore(t *testing.T) {
	for _, snapshotVersion := range []string{"1", "2"} {
		withTestCluster(t, func(c *testCluster) {
			secrets := c.kube.CoreV1().Secrets(metav1.NamespaceSystem)
			install := func(version string) {
				c.installChart(version, nonHookObject("", job("migrate-"+version)), nonHookObject("", job("running")))
			}
			install(snapshotVersion)
			snapshot, err := secrets.Get(c.Context(), secretPrefix+"shop", metav1.GetOptions{})
			must(c.T, err)
			install("2")
			latest, err := secrets.Get(c.Context(), secretPrefix+"shop", metav1.GetOptions{})
			must(c.T, err)
			c.mu.Lock()
			clear(c.objects)
			c.mu.Unlock()
			c.takeHistory()

			exists := func(name string) bool { return name == "default/running" }
			if KeepFinishedJobs(latest.DeepCopy(), latest, exists) || !KeepFinishedJobs(snapshot, latest, exists) {
				c.Error("want only the older record changed")
			}
			for got, want := range map[string]string{
				DescribeChangeAfterRestore(snapshot, latest): "shop: from " + snapshotVersion + " to 2; the deleted Job migrate-2 ",
				DescribeChangeAfterRestore(nil, latest):      "installed again at 2",
			} {
				if !strings.Contains(got, want) {
					c.Errorf("got the preview %q, want %q", got, want)
				}
			}
			if got := DescribeChangeAfterRestore(latest, latest); got != "" {
				c.Errorf("got the preview %q for an unchanged application, want none", got)
			}
			snapshot.ResourceVersion = latest.ResourceVersion
			_, err = secrets.Update(c.Context(), snapshot, metav1.UpdateOptions{})
			must(c.T, err)
			c.syncDirectory()
			c.wantHistory("+Job/running")
			c.wantState("shop", Applied, "")
			if got := strings.Join(c.status("shop").Warnings, "\n"); !strings.Contains(got, "the Job of version 2 was created and deleted") {
				c.Errorf("got the warnings %q, want the version of the deleted Job", got)
			}

			install("2")
			c.wantHistory("+Job/migrate-2")
		})
	}
}
