package restorestate

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/store"
)

// pointerTo is satisfied by the pointer to an API type.
type pointerTo[T any] interface {
	*T
	runtime.Object
	metav1.Object
}

// forEachObject calls f for every object of a built-in resource whose keys begin with its name. It continues after errors.
func forEachObject[T any, P pointerTo[T]](
	ctx context.Context, c *storageCodec, s *store.Store, resource schema.GroupResource, f func(*mvccpb.KeyValue, P) error,
) error {
	return forEachKey(s, "/registry/"+resource.Resource+"/", func(kv *mvccpb.KeyValue) error {
		object := P(new(T))
		if err := c.decode(ctx, resource, kv, object); err != nil {
			return err
		}
		return f(kv, object)
	})
}

// podTemplate says what pods a workload creates.
type podTemplate struct {
	kind string
	metav1.ObjectMeta
	spec *corev1.PodSpec
	// claimTemplates are those of a StatefulSet.
	claimTemplates []corev1.PersistentVolumeClaim
}

// templateKinds are the controllers whose pods a podTemplate describes.
var templateKinds = []string{"ReplicaSet", "StatefulSet", "DaemonSet", "Job"}

// podTemplates returns the templates of the built-in workloads that can still create pods. The ReplicaSets of a
// Deployment and the Jobs of a CronJob are left out.
func (c *storageCodec) podTemplates(ctx context.Context, s *store.Store) (all []podTemplate, err error) {
	add := func(kind string, object metav1.ObjectMeta, spec *corev1.PodSpec, claims ...corev1.PersistentVolumeClaim) error {
		owner := metav1.GetControllerOf(&object)
		if object.DeletionTimestamp == nil && (owner == nil || owner.Kind != "Deployment" && owner.Kind != "CronJob") {
			all = append(all, podTemplate{kind, object, spec, claims})
		}
		return nil
	}
	err = errors.Join(
		forEachObject(ctx, c, s, appsv1.Resource("deployments"), func(_ *mvccpb.KeyValue, o *appsv1.Deployment) error {
			return add("Deployment", o.ObjectMeta, &o.Spec.Template.Spec)
		}),
		forEachObject(ctx, c, s, appsv1.Resource("replicasets"), func(_ *mvccpb.KeyValue, o *appsv1.ReplicaSet) error {
			return add("ReplicaSet", o.ObjectMeta, &o.Spec.Template.Spec)
		}),
		forEachObject(ctx, c, s, appsv1.Resource("statefulsets"), func(_ *mvccpb.KeyValue, o *appsv1.StatefulSet) error {
			return add("StatefulSet", o.ObjectMeta, &o.Spec.Template.Spec, o.Spec.VolumeClaimTemplates...)
		}),
		forEachObject(ctx, c, s, appsv1.Resource("daemonsets"), func(_ *mvccpb.KeyValue, o *appsv1.DaemonSet) error {
			return add("DaemonSet", o.ObjectMeta, &o.Spec.Template.Spec)
		}),
		forEachObject(ctx, c, s, cronJobResource, func(_ *mvccpb.KeyValue, o *batchv1.CronJob) error {
			return add("CronJob", o.ObjectMeta, &o.Spec.JobTemplate.Spec.Template.Spec)
		}),
		forEachObject(ctx, c, s, jobResource, func(_ *mvccpb.KeyValue, o *batchv1.Job) error {
			if jobFinished(o) {
				return nil
			}
			return add("Job", o.ObjectMeta, &o.Spec.Template.Spec)
		}))
	return all, err
}

// hasTemplate reports whether a built-in controller recreates the pod.
func hasTemplate(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOf(pod)
	return owner != nil && slices.Contains(templateKinds, owner.Kind) && (owner.APIVersion == "apps/v1" || owner.APIVersion == "batch/v1")
}
