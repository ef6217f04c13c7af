package podholds

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/restorehold"
)

// lingerTime is how long a namespace is still visited after its last hold has ended, because an API server with an
// outdated cache may gate another pod.
const lingerTime = time.Minute

// maxVisitInterval limits how long a pod waits for its release. A visit lists all pods of a namespace, and a hold can
// last for months.
const maxVisitInterval = 30 * time.Second

// releaser is the state of one leadership term.
type releaser struct {
	// active has the namespaces with holds or held pods. It is nil before the first search for pods.
	active map[string]*activeNamespace
}

type activeNamespace struct {
	holds []restorehold.Hold
	// changed is when the holds last changed, and visited when syncNamespace last succeeded since.
	changed, visited time.Time
}

// isDue makes visits rarer while the holds stay the same.
func (n *activeNamespace) isDue() bool {
	return time.Since(n.visited) >= min(time.Since(n.changed)/30, maxVisitInterval)
}

// sync makes no request in a cluster without holds, except the first time.
func (r *releaser) sync(ctx context.Context, client kubernetes.Interface, cached []*corev1.Namespace) error {
	if r.active == nil {
		held, err := client.CoreV1().Pods("").List(ctx, metav1.ListOptions{LabelSelector: restorehold.Gate})
		if err != nil {
			return fmt.Errorf("list the held pods: %w", err)
		}
		r.active = map[string]*activeNamespace{}
		for i := range held.Items {
			r.active[held.Items[i].Namespace] = &activeNamespace{changed: time.Now()}
		}
	}
	holdsByName := map[string][]restorehold.Hold{}
	for _, namespace := range cached {
		if holds := restorehold.Of(namespace); len(holds) > 0 {
			holdsByName[namespace.Name] = holds
			if r.active[namespace.Name] == nil {
				r.active[namespace.Name] = &activeNamespace{}
			}
		}
	}
	var errs []error
	for name, n := range r.active {
		if !reflect.DeepEqual(n.holds, holdsByName[name]) {
			*n = activeNamespace{holds: holdsByName[name], changed: time.Now()}
		}
		if !n.isDue() {
			continue
		}
		switch err := syncNamespace(ctx, client, name); {
		case apierrors.IsConflict(err): // The next pass reads the object again.
		case err != nil:
			errs = append(errs, fmt.Errorf("namespace %s: %w", name, err))
		case len(n.holds) == 0 && time.Since(n.changed) > lingerTime:
			delete(r.active, name)
		default:
			n.visited = time.Now()
		}
	}
	return errors.Join(errs...)
}

func syncNamespace(ctx context.Context, client kubernetes.Interface, name string) error {
	namespace, err := client.CoreV1().Namespaces().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	pods, err := client.CoreV1().Pods(name).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	holds := restorehold.Of(namespace)
	remaining := remainingHolds(holds, pods.Items)
	var errs []error
	if !reflect.DeepEqual(remaining, holds) {
		errs = append(errs, storeHolds(ctx, client, namespace, remaining))
	}
	for i := range pods.Items {
		if pod := &pods.Items[i]; restorehold.IsGated(pod) && pod.DeletionTimestamp == nil {
			errs = append(errs, syncPod(ctx, client, pod, remaining))
		}
	}
	return errors.Join(errs...)
}

func storeHolds(ctx context.Context, client kubernetes.Interface, namespace *corev1.Namespace, holds []restorehold.Hold) error {
	if err := restorehold.Set(namespace, holds); err != nil {
		return err
	}
	_, err := client.CoreV1().Namespaces().Update(ctx, namespace, metav1.UpdateOptions{})
	return err
}

func syncPod(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod, holds []restorehold.Hold) error {
	owner := metav1.GetControllerOf(pod)
	if owner != nil && owner.Kind == "StatefulSet" && owner.APIVersion == "apps/v1" && slices.ContainsFunc(restorehold.Matching(holds, &pod.Spec), restorehold.Hold.IsVersionHold) {
		set, err := client.AppsV1().StatefulSets(pod.Namespace).Get(ctx, owner.Name, metav1.GetOptions{})
		if err != nil || !isSuperseded(pod, set) {
			return err
		}
		unchanged := &metav1.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion}
		return client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: unchanged})
	}
	if len(restorehold.Matching(holds, &pod.Spec)) > 0 {
		return nil
	}
	delete(pod.Labels, restorehold.Gate)
	pod.Spec.SchedulingGates = slices.DeleteFunc(pod.Spec.SchedulingGates, func(g corev1.PodSchedulingGate) bool { return g.Name == restorehold.Gate })
	_, err := client.CoreV1().Pods(pod.Namespace).Update(ctx, pod, metav1.UpdateOptions{})
	return err
}
