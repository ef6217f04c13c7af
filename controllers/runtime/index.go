package runtime

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Index finds the objects of an informer by a value made of each. The objects
// are shared and must not be changed.
type Index[T any] struct{ index cacheindex.Index[T] }

// NewIndex adds an index to an informer, once for all that ask for the name. f
// returns the values that an object is found by. Names must be the same for the
// same f only, over all controllers that share the informer. The index outlives
// the controller, so f must depend only on its argument.
func NewIndex[T any](informer cache.SharedIndexInformer, name string, f func(T) []string) (Index[T], error) {
	index, err := cacheindex.Add(informer, "tripod-"+name, f)
	return Index[T]{index}, err
}

// NewRowIndex is like NewIndex for a pod informer, but computes the values without decoding the pods.
func NewRowIndex(pods cache.SharedIndexInformer, name string, f func(*podtable.Row) []string) (Index[*corev1.Pod], error) {
	index, err := cacheindex.AddForRows(pods, "tripod-"+name, f)
	return Index[*corev1.Pod]{index}, err
}

// Get returns the objects with the value.
func (x Index[T]) Get(value string) []T { return x.index.Get(value) }
