package deployment

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
)

// explain says what a Deployment waits for.
func (c *controller) explain(namespace, name string) ([]runtime.Wait, error) {
	d, err := c.deployments.Deployments(namespace).Get(name)
	if err != nil {
		return nil, err
	}
	all, err := c.sets.ReplicaSets(namespace).List(labels.Everything())
	if err != nil {
		return nil, err
	}
	var sets []*appsv1.ReplicaSet
	for _, rs := range all {
		if metav1.IsControlledBy(rs, d) {
			sets = append(sets, rs)
		}
	}
	r := observe(d, sets, func(keep *appsv1.ReplicaSet) bool { return c.podsLeft(sets, keep) })
	waits := append(runtime.DeletionWaits(d), r.waits()...)
	if r.new != nil {
		waits = append(waits, runtime.PodsWait(podindex.Whole(c.pods.OwnedBy(r.new.UID)))...)
	}
	if r.oldPods {
		for _, rs := range r.old {
			waits = append(waits, runtime.PodsWait(slices.DeleteFunc(podindex.Whole(c.pods.OwnedBy(rs.UID)), podstate.Terminal))...)
		}
	}
	return waits, nil
}

// waits says what the rollout waits for, but for its pods.
func (r rollout) waits() (waits []runtime.Wait) {
	const me = "controller deployment"
	add := func(by, format string, args ...any) {
		waits = append(waits, runtime.Wait{For: fmt.Sprintf(format, args...), By: by})
	}
	d := r.d
	if d.Spec.Paused {
		add("you", "its rollout to be resumed: spec.paused is set (kubectl rollout resume)")
	}
	if d.Status.ObservedGeneration < d.Generation {
		add(me, "the controller to observe its latest generation")
	}
	if c := find(&d.Status, appsv1.DeploymentReplicaFailure); c != nil && c.Status == corev1.ConditionTrue {
		add("API server", "its pods to be admitted: %s: %s", c.Reason, c.Message)
	}
	if c := find(&d.Status, appsv1.DeploymentProgressing); c != nil && c.Status == corev1.ConditionFalse {
		add(me, "its stalled rollout to progress: %s: %s", c.Reason, c.Message)
	}
	if r.oldPods && !d.Spec.Paused {
		add("kubelet of their nodes", "the pods of its old replica sets to terminate (strategy Recreate)")
		return waits
	}
	if r.new == nil {
		if r.wantsNew() {
			add(me, "its new replica set to be created")
		}
		return waits
	}
	if n := *d.Spec.Replicas - r.new.Status.Replicas; n > 0 && !d.Spec.Paused {
		if *r.new.Spec.Replicas < *d.Spec.Replicas {
			add(me, "%s with the new template: they can only be created as other pods become available (maxSurge %d, maxUnavailable %d)", runtime.Pods(n), surge(d), unavailable(d))
		} else {
			add("controller replicaset", "%s of replica set %s to be created", runtime.Pods(n), r.new.Name)
		}
	}
	for _, rs := range r.old {
		if rs.Status.Replicas > 0 {
			add(me, "%s of old replica set %s to be deleted as new pods become available", runtime.Pods(rs.Status.Replicas), rs.Name)
		}
	}
	return waits
}
