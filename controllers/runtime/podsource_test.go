package runtime

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

func TestPodEvents_PodOrphanedByAnotherKindCanBeAdopted(t *testing.T) {
	offered := false
	e := PodEvents{
		Kind: schema.GroupKind{Group: "apps", Kind: "ReplicaSet"},
		Adopters: func(*corev1.Pod) []metav1.Object {
			offered = true
			return nil
		},
	}
	owned := &corev1.Pod{}
	owned.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(&corev1.ReplicationController{}, corev1.SchemeGroupVersion.WithKind("ReplicationController"))}
	e.updated(owned, &corev1.Pod{})
	if !offered {
		t.Error("got no search for adopters, want one")
	}
}
