package applications

import (
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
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

func TestStatus_ReportsWorkloadsThatAreMissingOrHaveNoPods(t *testing.T) {
	const refusal = "violates PodSecurity"
	meta := metav1.ObjectMeta{Namespace: "default", Name: "web", UID: "1"}
	event := func(reason string, age time.Duration) *v1.Event {
		at := metav1.NewTime(time.Now().Add(-age))
		return &v1.Event{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: reason}, InvolvedObject: v1.ObjectReference{UID: "1"},
			Reason: reason, Message: refusal, FirstTimestamp: at, LastTimestamp: at,
		}
	}
	failedCreate := event("FailedCreate", 10*time.Minute)
	replicaFailure := appsv1.DeploymentCondition{Type: appsv1.DeploymentReplicaFailure, Status: v1.ConditionTrue, Reason: "FailedCreate", Message: refusal}
	recentFailure := replicaFailure
	recentFailure.LastTransitionTime = metav1.NewTime(time.Now().Add(time.Hour)) // It stays recent on a slow machine.
	for name, test := range map[string]struct {
		group, kind string
		live        []runtime.Object
		wantProblem string
	}{
		"deleted namespace":  {kind: "Namespace", wantProblem: "does not exist"},
		"deleted Deployment": {group: "apps", kind: "Deployment", wantProblem: "does not exist"},
		"deleted CronJob":    {group: "batch", kind: "CronJob", wantProblem: "does not exist"},
		"working Deployment": {group: "apps", kind: "Deployment", live: []runtime.Object{&appsv1.Deployment{ObjectMeta: meta}}},
		"refused Deployment": {group: "apps", kind: "Deployment", wantProblem: refusal, live: []runtime.Object{
			&appsv1.Deployment{ObjectMeta: meta, Status: appsv1.DeploymentStatus{Conditions: []appsv1.DeploymentCondition{replicaFailure}}},
		}},
		"new StatefulSet":     {group: "apps", kind: "StatefulSet", live: []runtime.Object{&appsv1.StatefulSet{ObjectMeta: meta}}},
		"refused StatefulSet": {group: "apps", kind: "StatefulSet", wantProblem: refusal, live: []runtime.Object{&appsv1.StatefulSet{ObjectMeta: meta}, failedCreate}},
		"recovered StatefulSet": {group: "apps", kind: "StatefulSet", live: []runtime.Object{
			&appsv1.StatefulSet{ObjectMeta: meta, Status: appsv1.StatefulSetStatus{Replicas: 1}}, failedCreate,
		}},
		"starting Deployment": {group: "apps", kind: "Deployment", live: []runtime.Object{
			&appsv1.Deployment{ObjectMeta: meta, Status: appsv1.DeploymentStatus{Conditions: []appsv1.DeploymentCondition{recentFailure}}},
		}},
		"starting StatefulSet": {group: "apps", kind: "StatefulSet", live: []runtime.Object{
			&appsv1.StatefulSet{ObjectMeta: meta}, event("FailedCreate", -time.Hour),
		}},
		"StatefulSet scaled to zero": {group: "apps", kind: "StatefulSet", live: []runtime.Object{
			&appsv1.StatefulSet{ObjectMeta: meta, Spec: appsv1.StatefulSetSpec{Replicas: new(int32)}}, failedCreate,
		}},
		"recovered DaemonSet with a new node": {group: "apps", kind: "DaemonSet", live: []runtime.Object{
			&appsv1.DaemonSet{ObjectMeta: meta, Status: appsv1.DaemonSetStatus{DesiredNumberScheduled: 3, CurrentNumberScheduled: 2}},
			failedCreate, event("SuccessfulCreate", 5*time.Minute),
		}},
		"deleted Job": {group: "batch", kind: "Job"},
		"running Job": {group: "batch", kind: "Job", live: []runtime.Object{&batchv1.Job{ObjectMeta: meta, Status: batchv1.JobStatus{Active: 1}}, failedCreate}},
		"refused Job": {group: "batch", kind: "Job", wantProblem: refusal, live: []runtime.Object{&batchv1.Job{ObjectMeta: meta}, failedCreate}},
		"refused CronJob": {group: "batch", kind: "CronJob", wantProblem: refusal, live: []runtime.Object{
			&batchv1.CronJob{ObjectMeta: meta, Status: batchv1.CronJobStatus{Active: []v1.ObjectReference{{Name: "web"}}}}, &batchv1.Job{ObjectMeta: meta}, failedCreate,
		}},
		"refused DaemonSet": {group: "apps", kind: "DaemonSet", wantProblem: refusal, live: []runtime.Object{
			&appsv1.DaemonSet{ObjectMeta: meta, Status: appsv1.DaemonSetStatus{DesiredNumberScheduled: 3}}, failedCreate,
		}},
	} {
		records := fake.NewSimpleClientset().CoreV1()
		record := Record{Name: "shop", Stamp: "1", Applied: "1", Objects: []Ref{{Group: test.group, Kind: test.kind, Name: "web"}}}
		record.Holders = map[string]string{"1": "1"}
		must(t, record.save(t.Context(), SecretRecords{records}))
		watcher := &ManifestWatcher{API: records, Workloads: fake.NewSimpleClientset(test.live...)}
		watcher.Peers = func() map[string]string { return map[string]string{"1": "one"} }
		all, err := watcher.Status(t.Context())
		must(t, err)
		if got := all[0]; (got.State == Degraded) != (test.wantProblem != "") || !strings.Contains(got.Problem, test.wantProblem) {
			t.Errorf("%s: got %+v, want the problem %q", name, got, test.wantProblem)
		}
	}
}

func TestStatus_OfAnotherPeerHasTheWarningsAndTheBrokenFiles(t *testing.T) {
	withTestCluster(t, func(c *testCluster) {
		c.install("shop.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata: {a: b}\ndata: {a: c}\n")
		c.writeManifestFile("wiki.yaml", "kind: [")
		c.syncDirectory()
		all, err := c.newWatcher("2", c.TempDir()).Status(c.Context())
		must(c.T, err)
		all = WithBroken(all, "one", c.watcher.Broken())
		if len(all) != 2 || len(all[0].Warnings) != 1 || all[1].State != Broken || all[1].BrokenOn != "one" {
			c.Errorf("got %+v, want a warning about shop, and wiki broken on peer one", all)
		}
	})
}
