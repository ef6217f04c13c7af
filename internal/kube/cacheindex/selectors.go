package cacheindex

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"
)

// Selectors finds the objects whose selector matches a pod. A nil selector matches no pod, and an empty one matches all.
type Selectors[T metav1.Object] struct {
	index   Index[T]
	matches func(T, labels.Set) bool
}

const selectorIndex = "tripod-selector"

// ServicesBySelector adds the index to an informer of Services.
func ServicesBySelector(informer cache.SharedIndexInformer) (Selectors[*corev1.Service], error) {
	index, err := Add(informer, selectorIndex, func(service *corev1.Service) []string {
		if service.Spec.Selector == nil {
			return nil
		}
		return selectorValue(service.Namespace, service.Spec.Selector)
	})
	return Selectors[*corev1.Service]{index, func(service *corev1.Service, pod labels.Set) bool {
		return labels.ValidatedSetSelector(service.Spec.Selector).Matches(pod)
	}}, err
}

// BudgetsBySelector adds the index to an informer of PodDisruptionBudgets.
func BudgetsBySelector(informer cache.SharedIndexInformer) (Selectors[*policyv1.PodDisruptionBudget], error) {
	index, err := Add(informer, selectorIndex, func(budget *policyv1.PodDisruptionBudget) []string {
		if budget.Spec.Selector == nil {
			return nil
		}
		return selectorValue(budget.Namespace, budget.Spec.Selector.MatchLabels)
	})
	return Selectors[*policyv1.PodDisruptionBudget]{index, func(budget *policyv1.PodDisruptionBudget, pod labels.Set) bool {
		if !labels.ValidatedSetSelector(budget.Spec.Selector.MatchLabels).Matches(pod) {
			return false
		}
		selector, err := metav1.LabelSelectorAsSelector(&metav1.LabelSelector{MatchExpressions: budget.Spec.Selector.MatchExpressions})
		return err == nil && selector.Matches(pod)
	}}, err
}

// selectorValue indexes a selector under one label that it requires, or under the empty label if there is none. The
// label with the longest value is likely to be the most specific.
func selectorValue(namespace string, required map[string]string) []string {
	var key, value string
	for k, v := range required {
		if key == "" || len(v) > len(value) || len(v) == len(value) && k < key {
			key, value = k, v
		}
	}
	return []string{labelValue(namespace, key, value)}
}

// Selecting returns the objects in the namespace that select a pod with the labels. An object whose selector changes
// during the call may be missed or returned twice, so the caller must also handle the event of that change.
func (x Selectors[T]) Selecting(namespace string, pod labels.Set) (objects []T) {
	collect := func(key, value string) {
		for _, object := range x.index.Get(labelValue(namespace, key, value)) {
			if x.matches(object, pod) {
				objects = append(objects, object)
			}
		}
	}
	collect("", "")
	for key, value := range pod {
		collect(key, value)
	}
	return objects
}

// Affected returns the objects that a pod event concerns, possibly twice. oldLabels is nil unless the labels have changed.
// An object that selects both the old and the new labels is left out unless otherChange is true.
func (x Selectors[T]) Affected(namespace string, oldLabels, newLabels labels.Set, otherChange bool) []T {
	objects := x.Selecting(namespace, newLabels)
	if oldLabels == nil {
		return objects
	}
	return slices.DeleteFunc(append(objects, x.Selecting(namespace, oldLabels)...), func(object T) bool {
		return !otherChange && x.matches(object, oldLabels) && x.matches(object, newLabels)
	})
}
