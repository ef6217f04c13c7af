package namespacerestore

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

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
