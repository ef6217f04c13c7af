package restore

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta/testrestmapper"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/scheme"
)

// podCounter is an Admission for which each object uses one pod of a quota.
type podCounter struct{ Admission }

func (podCounter) QuotaUsage(*corev1.ResourceQuota, schema.GroupResource, *object) (corev1.ResourceList, error) {
	return corev1.ResourceList{corev1.ResourcePods: resource.MustParse("1")}, nil
}

func TestApply_WorkloadsWaitUntilTheQuotaHasCountedAPodThatSkippedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		quota := func(used string) *object {
			return parseObject(t, source("v1 ResourceQuota", "q", `status: {hard: {pods: "2"}, used: {pods: "`+used+`"}}`))
		}
		api := fake.NewSimpleDynamicClient(scheme.Scheme, quota("0"))
		plan := planFor(t, stateOf(t, shop, source("v1 Pod", "old", "spec: {}"), statefulSet), stateOf(t, shop))
		plan.step(Ref{kindPod, "old"}).skipsQuotas = true
		const delay = 5 * time.Second
		start := time.Now()
		time.AfterFunc(delay, func() {
			if err := api.Tracker().Update(corev1.SchemeGroupVersion.WithResource("resourcequotas"), quota("1"), "shop"); err != nil {
				t.Error(err)
			}
		})
		cluster := &Cluster{Client: api, Mapper: testrestmapper.TestOnlyStaticRESTMapper(scheme.Scheme), Admission: podCounter{}, RetryFor: time.Minute}
		var createdAfter time.Duration
		must(t, cluster.Apply(t.Context(), plan, func(step *Step, _ bool) {
			if step.Kind == kindStatefulSet {
				createdAfter = time.Since(start)
			}
		}))
		if createdAfter < delay {
			t.Errorf("got the workload after %s, want it after the pod was counted at %s", createdAfter, delay)
		}
	})
}

func TestShowsMissingRoom(t *testing.T) {
	pods := func(n string) corev1.ResourceList {
		return corev1.ResourceList{corev1.ResourcePods: resource.MustParse(n)}
	}
	for _, c := range []struct {
		name, shown, real string
		want              bool
	}{
		{name: "not counted yet", shown: "1", real: "2", want: true},
		{name: "counted", shown: "2", real: "2"},
		{name: "full anyway", shown: "3", real: "5"},
		{name: "counted too high", shown: "2", real: "1"},
	} {
		quota := &corev1.ResourceQuota{Status: corev1.ResourceQuotaStatus{Hard: pods("3"), Used: pods(c.shown)}}
		if got := showsMissingRoom(quota, pods(c.real)); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

func TestImportStart_QuotaPrecedesAllWorkloads(t *testing.T) {
	quota := parseObject(t, source("v1 ResourceQuota", "quota", `spec: {hard: {pods: "2"}}`))
	if got := startStageOf(quota); got == notHeld || got >= stageProviders {
		t.Errorf("got the stage %d, want one before %d, that of the first workloads", got, stageProviders)
	}
}
