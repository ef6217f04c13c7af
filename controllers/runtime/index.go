package runtime

import (
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/cacheindex"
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

// Get returns the objects with the value.
func (x Index[T]) Get(value string) []T { return x.index.Get(value) }
