package podtable

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/listers"
	"k8s.io/client-go/tools/cache"
)

// Lister is like a pod lister, but returns rows.
type Lister struct{ listers.ResourceIndexer[*Row] }

// NewLister returns the Lister of a pod informer.
func NewLister(pods cache.SharedIndexInformer) Lister {
	return Lister{listers.New[*Row](Rows(pods).GetIndexer(), corev1.Resource("pod"))}
}

// Pods returns the lister of one namespace.
func (l Lister) Pods(namespace string) listers.ResourceIndexer[*Row] {
	return listers.NewNamespaced(l.ResourceIndexer, namespace)
}
