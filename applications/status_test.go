package applications

import (
	"slices"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestStatus_ReportsFailedJobs(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.watcher.Jobs = c.kube.BatchV1()
		c.install("shop.yaml", job("failed"), job("complete"), job("recreated"), job("deleted"))
		jobs := c.kube.BatchV1().Jobs("default")
		for _, j := range []struct {
			name, owner string
			condition   batchv1.JobConditionType
		}{{"failed", "shop", batchv1.JobFailed}, {"complete", "shop", batchv1.JobComplete}, {"recreated", "", batchv1.JobFailed}} {
			_, err := jobs.Create(c.Context(), &batchv1.Job{
				ObjectMeta: metav1.ObjectMeta{Name: j.name, Annotations: map[string]string{Annotation: j.owner}},
				Status:     batchv1.JobStatus{Conditions: []batchv1.JobCondition{{Type: j.condition, Status: v1.ConditionTrue, Reason: "BackoffLimitExceeded"}}},
			}, metav1.CreateOptions{})
			must(c.T, err)
		}
		c.wantState("shop", Applied, "Job default/failed has failed (BackoffLimitExceeded)")
		if got, want := c.status("shop").FailedJobs, []string{"default/failed"}; !slices.Equal(got, want) {
			c.Errorf("failed Jobs: got %q, want %q", got, want)
		}
		must(c.T, jobs.Delete(c.Context(), "failed", metav1.DeleteOptions{}))
		if s := c.status("shop"); s.Problem != "" || len(s.FailedJobs) > 0 {
			c.Errorf("after the Job was deleted: got %+v, want no problem", s)
		}
	})
}
