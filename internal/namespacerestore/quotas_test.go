package namespacerestore

import (
	"reflect"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta/testrestmapper"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
)

func TestImportStart_QuotaLimitsPodsBeforeWorkloadsAndCountsThemAfterwards(t *testing.T) {
	quota := source("v1 ResourceQuota", "quota", `spec: {hard: {pods: "2", count/statefulsets.apps: "0"}}`)
	if got, want := startStageOf(parseObject(t, quota)), startStageOf(parseObject(t, statefulSet)); got != want {
		t.Errorf("got the stage %d, want %d, that of the workloads", got, want)
	}
	plan := planFor(t, stateOf(t, shop, quota, statefulSet), stateOf(t, shop))
	(&Cluster{Mapper: testrestmapper.TestOnlyStaticRESTMapper(scheme.Scheme)}).postponeCountLimits(plan)
	early := plan.interimSteps(phaseLimits)
	if len(early) != 1 || !reflect.DeepEqual(section(early[0].toCreate, "spec", "hard"), map[string]any{"pods": "2"}) {
		t.Fatalf("got the early writes %v, want one with the limit on pods", early)
	}
	if got := early[0].parent.phase(); got != phaseFinalLimits {
		t.Errorf("got the whole quota in phase %d, want it last", got)
	}
}

func TestImportStart_RepeatAddsThePostponedLimits(t *testing.T) {
	quota := source("v1 ResourceQuota", "quota", `spec: {hard: {pods: "2", count/statefulsets.apps: "1"}}`)
	interim := parseObject(t, source("v1 ResourceQuota", "quota", `spec: {hard: {pods: "2"}}`))
	interim.SetManagedFields([]metav1.ManagedFieldsEntry{{Manager: fieldManager}})
	api, saved := fakeAPI(t), parseObject(t, quota)
	must(t, api.Tracker().Add(interim))
	cluster := &Cluster{Client: api, Mapper: testrestmapper.TestOnlyStaticRESTMapper(scheme.Scheme)}
	must(t, cluster.createMissing(t.Context(), []*Step{{Ref: refOf(saved), Action: Create, saved: saved}}, ignoreProgress))
	got, err := cluster.lookUp(t.Context(), saved)
	must(t, err)
	if !reflect.DeepEqual(section(got, "spec"), section(saved, "spec")) {
		t.Errorf("got %v, want all limits of %v", got, saved)
	}
}
