package cacheindex

import (
	"math"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/lru"
)

// unindexedLabels are set by the workload controllers. They have many values and are rarely a selector's only key, so
// an index of them would not be worth its memory.
var unindexedLabels = map[string]bool{
	"pod-template-hash": true, "pod-template-generation": true, "controller-revision-hash": true,
	"statefulset.kubernetes.io/pod-name": true, "apps.kubernetes.io/pod-index": true,
	"controller-uid": true, "batch.kubernetes.io/controller-uid": true,
	"job-name": true, "batch.kubernetes.io/job-name": true, "batch.kubernetes.io/job-completion-index": true,
}

const (
	// A label is common if more than commonLabelObjects objects in a namespace have it.
	commonLabelObjects = 32
	maxCommonLabels    = 4096
	// An object with more than maxIndexedLabels labels is instead a candidate for every selector in its namespace. Each
	// distinct label costs a set in the index, which is many times the size of the label.
	maxIndexedLabels = 32
)

// Labels finds the objects that match a label selector.
type Labels[T metav1.Object] struct {
	index Index[T]
	// commonLabels holds the last known number of objects by index value, because an informer cannot report it cheaply.
	commonLabels *lru.Cache
}

// ByLabel adds the index to the informer, which must also have the namespace index.
func ByLabel[T metav1.Object](informer cache.SharedIndexInformer) (Labels[T], error) {
	index, err := Add(informer, "tripod-label", func(object metav1.Object) []string {
		if query, ok := object.(labelQuery); ok {
			return query.values
		}
		if len(object.GetLabels()) > maxIndexedLabels {
			return []string{manyLabelsValue(object.GetNamespace())}
		}
		values := make([]string, 0, len(object.GetLabels()))
		for key, value := range object.GetLabels() {
			if !unindexedLabels[key] {
				values = append(values, labelValue(object.GetNamespace(), key, value))
			}
		}
		return values
	})
	return Labels[T]{Index[T](index), lru.New(maxCommonLabels)}, err
}

// labelQuery looks up several index values in one atomic read.
type labelQuery struct {
	metav1.Object
	values []string
}

func manyLabelsValue(namespace string) string { return namespace + "/*" }

func labelValue(namespace, key, value string) string { return namespace + "/" + key + "=" + value }

// List returns the objects in the namespace that match the selector. It scans the namespace only if the selector
// requires no single value of an indexed label.
func (x Labels[T]) List(namespace string, selector labels.Selector) []T {
	return slices.DeleteFunc(x.candidates(namespace, selector), func(object T) bool {
		return !selector.Matches(labels.Set(object.GetLabels()))
	})
}

// candidates returns the objects with the rarest of the labels that the selector requires.
func (x Labels[T]) candidates(namespace string, selector labels.Selector) []T {
	requirements, selectable := selector.Requirements()
	if !selectable {
		return nil
	}
	rarest, fewest := "", math.MaxInt
	for _, requirement := range requirements {
		value, required := selector.RequiresExactMatch(requirement.Key())
		if !required || unindexedLabels[requirement.Key()] {
			continue
		}
		label := labelValue(namespace, requirement.Key(), value)
		known, _ := x.commonLabels.Get(label)
		if count, _ := known.(int); count < fewest {
			rarest, fewest = label, count
		}
	}
	if rarest == "" {
		return Index[T]{x.index.indexer, cache.NamespaceIndex}.Get(namespace)
	}
	objects := typed[T](x.index.indexer.Index(x.index.name, labelQuery{values: []string{rarest, manyLabelsValue(namespace)}}))
	if len(objects) > commonLabelObjects || fewest > 0 {
		x.commonLabels.Add(rarest, len(objects))
	}
	return objects
}
