package daemonset

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
)

func TestFit_SkipsASuspendedNodeUntilItHasBooted(t *testing.T) {
	set := &appsv1.DaemonSet{}
	set.Spec.Template.Spec.Tolerations = []corev1.Toleration{{Operator: corev1.TolerationOpExists}}
	suspended := &corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: autoscaling.DrainingTaint}, {Key: autoscaling.SuspendedTaint}}}}
	suspended.Annotations = map[string]string{autoscaling.StateAnnotation: `{"format":1,"phase":"Starting","bootID":"old"}`}
	for bootID, want := range map[string]bool{"old": false, "new": true} {
		suspended.Status.NodeInfo.BootID = bootID
		if run, stay := newFitter(set).fit(suspended); run != want || !stay {
			t.Errorf("boot %s: got run=%v and stay=%v, want %v and true", bootID, run, stay, want)
		}
	}
}
