//go:build system

package api

import (
	"context"
	"fmt"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// life is how long the stages of a Deployment took, and what they cost.
type life struct {
	created, ready, collected time.Duration
	upCPU, downCPU            time.Duration
}

// deployment scales a Deployment from nothing to many hollow pods and deletes it, with its pods left to the garbage collector.
func deployment(t *testing.T, p *plane.Plane, s scale) []measurement {
	p.Grow(t, max(s.nodes, (s.replicas+podsOfNode-1)/podsOfNode))
	p.Kubelets(t)
	if s.nodes > 0 {
		settle(t, p)
	}
	rounds := runRounds(t, p, max(1, s.rounds/3), func() life { return live(t, p, s.replicas) })
	seconds := func(what string, f func(life) time.Duration) measurement {
		return measurement{fmt.Sprintf("Deployment of %d: %s", s.replicas, what), "s", load.Median(rounds, func(l life) float64 { return f(l).Seconds() }), figure.Less}
	}
	return []measurement{
		seconds("scaled from 0 until all pods exist", func(l life) time.Duration { return l.created }),
		seconds("scaled from 0 until its status says all are ready", func(l life) time.Duration { return l.ready }),
		seconds("processor time until then", func(l life) time.Duration { return l.upCPU }),
		seconds("deleted until no pod and no ReplicaSet is left", func(l life) time.Duration { return l.collected }),
		seconds("processor time until then, from the deletion", func(l life) time.Duration { return l.downCPU }),
	}
}

func live(t *testing.T, p *plane.Plane, replicas int) life {
	t.Helper()
	ns, c := namespace(t, p), p.Client(t)
	labels := plane.Labels()
	d, err := c.AppsV1().Deployments(ns).Create(t.Context(), &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: "bench"},
		Spec: appsv1.DeploymentSpec{
			Replicas: new(int32), Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: template()},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	// status waits until f holds of the ReplicaSet's and the Deployment's status: two small objects, however many pods there are.
	status := func(what string, f func(appsv1.ReplicaSetStatus, appsv1.DeploymentStatus) bool) {
		t.Helper()
		plane.Await(t, what, func(ctx context.Context) error {
			sets, err := c.AppsV1().ReplicaSets(ns).List(ctx, metav1.ListOptions{})
			if err != nil {
				return err
			}
			d, err := c.AppsV1().Deployments(ns).Get(ctx, d.Name, metav1.GetOptions{})
			if err != nil {
				return err
			}
			if len(sets.Items) != 1 || !f(sets.Items[0].Status, d.Status) {
				return fmt.Errorf("the Deployment has %d ReplicaSets and the status %v", len(sets.Items), d.Status)
			}
			return nil
		})
	}
	status("a ReplicaSet", func(appsv1.ReplicaSetStatus, appsv1.DeploymentStatus) bool { return true })

	var l life
	defer p.Profile(t, "deployment", 10*time.Second)()
	began, spent := time.Now(), p.CPU(t)
	if _, err := c.AppsV1().Deployments(ns).UpdateScale(t.Context(), d.Name, &autoscalingv1.Scale{ObjectMeta: metav1.ObjectMeta{Name: d.Name, Namespace: ns}, Spec: autoscalingv1.ScaleSpec{Replicas: int32(replicas)}}, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	status("all pods exist", func(r appsv1.ReplicaSetStatus, _ appsv1.DeploymentStatus) bool { return int(r.Replicas) == replicas })
	l.created = time.Since(began)
	status("all pods are ready", func(_ appsv1.ReplicaSetStatus, d appsv1.DeploymentStatus) bool {
		return int(d.ReadyReplicas) == replicas
	})
	l.ready, l.upCPU = time.Since(began), p.CPU(t)-spent

	began, spent = time.Now(), p.CPU(t)
	background := metav1.DeletePropagationBackground
	if err := c.AppsV1().Deployments(ns).Delete(t.Context(), d.Name, metav1.DeleteOptions{PropagationPolicy: &background}); err != nil {
		t.Fatal(err)
	}
	plane.Await(t, "nothing is left of the Deployment", func(ctx context.Context) error {
		sets, err := c.AppsV1().ReplicaSets(ns).List(ctx, metav1.ListOptions{Limit: 1})
		if err != nil {
			return err
		}
		pods, err := c.CoreV1().Pods(ns).List(ctx, metav1.ListOptions{Limit: 1})
		if err != nil {
			return err
		}
		if n := len(sets.Items) + len(pods.Items); n > 0 {
			return fmt.Errorf("%d ReplicaSets and at least %d pods are left", len(sets.Items), len(pods.Items))
		}
		return nil
	})
	l.collected, l.downCPU = time.Since(began), p.CPU(t)-spent
	return l
}

// template is plane's pod, but that its kubelet has a say in its end, as of an ordinary one.
func template() corev1.PodSpec {
	spec := plane.PodSpec()
	spec.TerminationGracePeriodSeconds = nil
	return spec
}
