// Package cacheindex defines informer indexes that several components share, so that each index exists only once.
//
// An index cannot be removed from an informer, and outlives the leadership term that added it. An index function must
// therefore depend only on its argument. All lookups return cached objects, which must not be modified.
package cacheindex

import (
	"fmt"
	"sync"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// Index finds the objects of an informer by the values that an index function returns for them.
type Index[T any] struct {
	indexer cache.Indexer
	name    string
}

// addMu is needed because GetIndexers returns, without a lock, the map that AddIndexers modifies.
var addMu sync.Mutex

// Add adds an index to the informer, unless it has one of that name. The informer may be running, but then its readers
// are blocked until every object is indexed.
func Add[T any](informer cache.SharedIndexInformer, name string, values func(T) []string) (Index[T], error) {
	addMu.Lock()
	defer addMu.Unlock()
	x := Index[T]{informer.GetIndexer(), name}
	if _, ok := x.indexer.GetIndexers()[name]; ok {
		return x, nil
	}
	err := informer.AddIndexers(cache.Indexers{name: func(item any) ([]string, error) {
		if object, ok := item.(T); ok {
			return values(object), nil
		}
		return nil, nil
	}})
	if err != nil {
		return x, fmt.Errorf("index by %s: %w", name, err)
	}
	return x, nil
}

// AddForRows is like Add for a pod informer, but computes the values without decoding the pods.
func AddForRows(pods cache.SharedIndexInformer, name string, values func(*podtable.Row) []string) (Index[*corev1.Pod], error) {
	_, err := Add(podtable.Rows(pods), name, values)
	return Index[*corev1.Pod]{pods.GetIndexer(), name}, err
}

// Get returns the objects with the value.
func (x Index[T]) Get(value string) []T {
	return typed[T](x.indexer.ByIndex(x.name, value))
}

// Sharing returns the objects that have a value in common with example, in one atomic read.
func (x Index[T]) Sharing(example T) []T {
	return typed[T](x.indexer.Index(x.name, example))
}

// Values returns the values that at least one object has.
func (x Index[T]) Values() []string { return x.indexer.ListIndexFuncValues(x.name) }

func typed[T any](items []any, err error) []T {
	if err != nil {
		panic(err) // Only a lookup in an unknown index fails.
	}
	objects := make([]T, len(items))
	for i, item := range items {
		objects[i] = item.(T)
	}
	return objects
}

// RowsByNode indexes the bound pods of a pod informer by node name. The API server's node authorizer uses the same index.
func RowsByNode(pods cache.SharedIndexInformer) (Index[*podtable.Row], error) {
	return Add(podtable.Rows(pods), "nodeName", func(pod *podtable.Row) []string {
		if pod.NodeName == "" {
			return nil
		}
		return []string{pod.NodeName}
	})
}

// PodsByNode is like RowsByNode, but a lookup returns the informer's pods.
func PodsByNode(pods cache.SharedIndexInformer) (Index[*corev1.Pod], error) {
	rows, err := RowsByNode(pods)
	return Index[*corev1.Pod]{pods.GetIndexer(), rows.name}, err
}

// SlicesByService indexes EndpointSlices by the NAMESPACE/NAME of their Service.
func SlicesByService(slices cache.SharedIndexInformer) (Index[*discoveryv1.EndpointSlice], error) {
	return Add(slices, "tripod-service", func(slice *discoveryv1.EndpointSlice) []string {
		return []string{slice.Namespace + "/" + slice.Labels[discoveryv1.LabelServiceName]}
	})
}
