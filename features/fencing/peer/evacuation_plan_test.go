package peer

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
)

func TestPlanEvacuation_PodsAndVolumes(t *testing.T) {
	pod := func(name string, phase corev1.PodPhase, deletionGrace *int64) *corev1.Pod {
		p := testPod(name, "n1", "Job")
		p.Status.Phase, p.DeletionGracePeriodSeconds = phase, deletionGrace
		return p
	}
	w := workloads{
		pods: []*corev1.Pod{
			testPod("db", "n1", "StatefulSet", "data", "shared"), testPod("daemon", "n1", "DaemonSet", "shared"), testPod("listed", "n1", "StatefulSet", "own"),
			pod("terminating", corev1.PodRunning, new(int64(30))), pod("complete", corev1.PodSucceeded, nil), pod("finalizing", corev1.PodFailed, new(int64(0))),
		},
		attached: []string{"data", "shared", "own", "podless"},
		volumeOf: func(_, claim string) *corev1.PersistentVolume {
			return &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: claim}}
		},
	}
	for want, exempt := range map[string][]string{
		"[db terminating] [data podless]": {"listed"},
		"[db terminating] [data]":         {"listed", "force-deleted"},
	} {
		r := planEvacuation(record{Lease: fencing.Lease{Exempt: exempt}}, w, nil)
		if got := fmt.Sprint(r.Lease.Deleting, r.ReleasedVolumes); got != want {
			t.Errorf("exempt pods %q: got %s, want %s", exempt, got, want)
		}
	}
}

func TestPlanEvacuation_KeepsUnknownVolumeOfExemptPod(t *testing.T) {
	w := workloads{
		pods: []*corev1.Pod{testPod("daemon", "n1", "DaemonSet", "data")}, attached: []string{"pv"},
		volumeOf: func(_, _ string) *corev1.PersistentVolume { return nil },
	}
	if got := planEvacuation(record{}, w, nil).ReleasedVolumes; len(got) > 0 {
		t.Errorf("got the released volumes %q, want none", got)
	}
}
