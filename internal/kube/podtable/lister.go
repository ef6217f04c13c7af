package podtable

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/listers"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
)

// Source lists all pods. It is an optional addition to public interfaces that return whole pods.
type Source interface {
	PodRows() ([]*Row, error)
}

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

// PodLister returns a pod lister that applies selectors to the rows, and converts only those that match.
func (l Lister) PodLister(toPod func(*Row) *corev1.Pod) corelisters.PodLister {
	return podLister{l.ResourceIndexer, toPod}
}

type podLister struct {
	rows  listers.ResourceIndexer[*Row]
	toPod func(*Row) *corev1.Pod
}

func (l podLister) Pods(namespace string) corelisters.PodNamespaceLister {
	return podLister{listers.NewNamespaced(l.rows, namespace), l.toPod}
}

func (l podLister) List(selector labels.Selector) ([]*corev1.Pod, error) {
	rows, err := l.rows.List(selector)
	return ToPods(rows, l.toPod), err
}

// ListExcept is like List, but also drops the excluded rows before it converts them.
func (l podLister) ListExcept(selector labels.Selector, excluded func(metav1.Object) bool) ([]*corev1.Pod, error) {
	rows, err := l.rows.List(selector)
	return ToPods(slices.DeleteFunc(rows, func(row *Row) bool { return excluded(row) }), l.toPod), err
}

func (l podLister) Get(name string) (*corev1.Pod, error) {
	row, err := l.rows.Get(name)
	if err != nil {
		return nil, err
	}
	return l.toPod(row), nil
}

// ToPods converts rows, usually with Row.Pod or Row.Partial.
func ToPods(rows []*Row, toPod func(*Row) *corev1.Pod) []*corev1.Pod {
	pods := make([]*corev1.Pod, len(rows))
	for i, row := range rows {
		pods[i] = toPod(row)
	}
	return pods
}
