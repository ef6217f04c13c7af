package runtime

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// PodEvents turn what happens to pods into keys of their owners.
type PodEvents struct {
	Queue Queue
	// Kind is that of the owners.
	Kind schema.GroupKind
	// Owner returns an owner from the cache.
	Owner func(namespace, name string) (metav1.Object, error)
	// Adopters returns the owners that may adopt an orphan.
	Adopters func(orphan *corev1.Pod) []metav1.Object
	// InFlight is told which creations and deletions the cache shows; may be nil.
	InFlight *Expectations
}

// Source makes a source of the pod informer.
func (e PodEvents) Source(pods cache.SharedInformer) Source {
	if indexed, ok := pods.(cache.SharedIndexInformer); ok {
		pods, _ = podtable.Unwrap(indexed)
	}
	return On(pods, Handlers[metav1.Object]{Add: e.added, Update: e.updated, Delete: e.deleted}).SkipInitialList()
}

// key returns the key of the owner that controls pod, if it exists.
func (e PodEvents) key(pod metav1.Object) (string, bool) {
	key, uid, ok := ControllerKey(pod, e.Kind)
	if !ok {
		return "", false
	}
	owner, err := e.Owner(pod.GetNamespace(), key[len(pod.GetNamespace())+1:])
	if err != nil || owner.GetUID() != uid {
		return "", false
	}
	return key, true
}

func (e PodEvents) added(pod metav1.Object) {
	if pod.GetDeletionTimestamp() != nil {
		e.deleted(pod)
		return
	}
	if key, ok := e.key(pod); ok {
		if e.InFlight != nil {
			e.InFlight.CreationObserved(key)
		}
		e.Queue.Add(key)
	} else if metav1.GetControllerOf(pod) == nil {
		e.offer(pod)
	}
}

func (e PodEvents) updated(o, n metav1.Object) {
	if o.GetResourceVersion() == n.GetResourceVersion() && o.GetResourceVersion() != "" {
		return
	}
	oldKey, hadOwner := e.key(o)
	key, hasOwner := e.key(n)
	if hadOwner && (!hasOwner || oldKey != key) {
		e.Queue.Add(oldKey)
	}
	if n.GetDeletionTimestamp() != nil {
		// The grace period may be long: the replacement does not wait for it.
		e.deleted(n)
		return
	}
	if hasOwner {
		e.Queue.Add(key)
	} else if metav1.GetControllerOf(n) == nil && (metav1.GetControllerOf(o) != nil || !equality.Semantic.DeepEqual(o.GetLabels(), n.GetLabels())) {
		e.offer(n)
	}
}

func (e PodEvents) deleted(pod metav1.Object) {
	if key, ok := e.key(pod); ok {
		if e.InFlight != nil {
			e.InFlight.DeletionObserved(key, pod.GetUID())
		}
		e.Queue.Add(key)
	}
}

func (e PodEvents) offer(object metav1.Object) {
	pod, isWhole := object.(*corev1.Pod)
	if !isWhole {
		pod = object.(*podtable.Row).Pod()
	}
	for _, o := range e.Adopters(pod) {
		e.Queue.Add(o.GetNamespace() + "/" + o.GetName())
	}
}

// Objects converts a lister's result to what Adopters returns; err, which says
// that nothing matches, gives none.
func Objects[T metav1.Object](all []T, err error) []metav1.Object {
	if err != nil {
		return nil
	}
	out := make([]metav1.Object, len(all))
	for i, o := range all {
		out[i] = o
	}
	return out
}

// OwnWithExpectations is Own for owners whose dependents are counted in
// Expectations, which end with the owner.
func OwnWithExpectations[T metav1.Object](q Queue, informer cache.SharedInformer, inFlight *Expectations) Source {
	key := func(o T) string { return o.GetNamespace() + "/" + o.GetName() }
	return On(informer, Handlers[T]{
		Add:    func(o T) { q.Add(key(o)) },
		Update: func(_, n T) { q.Add(key(n)) },
		Delete: func(o T) {
			inFlight.Forget(key(o))
			q.Add(key(o))
		},
	})
}
