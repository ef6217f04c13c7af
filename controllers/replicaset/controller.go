package replicaset

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/replicas"
	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
)

var kind = appsv1.SchemeGroupVersion.WithKind("ReplicaSet")

// New builds the controller.
func New(d runtime.Deps, q runtime.Queue) (runtime.Controller, error) {
	informer := d.Informers.Apps().V1().ReplicaSets()
	sets, api := informer.Lister(), d.Client.AppsV1()
	byOwner, err := cacheindex.ByOwner[*appsv1.ReplicaSet](informer.Informer())
	if err != nil {
		return runtime.Controller{}, err
	}
	return replicas.New[*appsv1.ReplicaSet](d, q, informer.Informer(), replicas.Owner{
		Kind: kind,
		Get: func(namespace, name string) (*appsv1.ReplicaSet, apiruntime.Object, error) {
			rs, err := sets.ReplicaSets(namespace).Get(name)
			return rs, rs, err
		},
		Fresh: func(ctx context.Context, namespace, name string) (metav1.Object, error) {
			return api.ReplicaSets(namespace).Get(ctx, name, metav1.GetOptions{})
		},
		Adopters:          func(pod *corev1.Pod) []metav1.Object { return runtime.Objects(sets.GetPodReplicaSets(pod)) },
		Siblings:          func(rs *appsv1.ReplicaSet) []*appsv1.ReplicaSet { return siblings(byOwner, rs) },
		CountsTerminating: true,
		UpdateStatus: func(ctx context.Context, rs *appsv1.ReplicaSet) error {
			_, err := api.ReplicaSets(rs.Namespace).UpdateStatus(ctx, rs, metav1.UpdateOptions{})
			return err
		},
	})
}

// siblings returns all ReplicaSets with the same controller as rs.
func siblings(sets cacheindex.Owners[*appsv1.ReplicaSet], rs *appsv1.ReplicaSet) []*appsv1.ReplicaSet {
	owner := metav1.GetControllerOf(rs)
	if owner == nil {
		return []*appsv1.ReplicaSet{rs}
	}
	return sets.ControlledBy(rs.Namespace, owner.UID)
}
