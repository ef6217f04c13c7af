package job

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/podtabletest"
)

func TestPodsForPlan_HasRestartsAndFinishTimes(t *testing.T) {
	var table podtabletest.Table
	var ended endedPodCache
	finished := metav1.Unix(1000, 0)
	statuses := []corev1.ContainerStatus{{RestartCount: 3, State: corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{FinishedAt: finished}}}}
	rows := []*podtable.Row{
		table.Row(&corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodRunning, ContainerStatuses: statuses}}),
		table.Row(&corev1.Pod{Status: corev1.PodStatus{Phase: corev1.PodFailed, ContainerStatuses: statuses}}),
	}
	pods := ended.podsForPlan("job", rows)
	if got := pods[0].Status.ContainerStatuses[0].RestartCount; got != 3 {
		t.Errorf("got %d restarts of the running pod, want 3", got)
	}
	if got := finishTime(pods[1]); !got.Equal(finished.Time) {
		t.Errorf("got the finish time %v, want %v", got, finished)
	}
	if ended.podsForPlan("job", rows)[1] != pods[1] {
		t.Error("the failed pod was converted twice, want once")
	}
}
