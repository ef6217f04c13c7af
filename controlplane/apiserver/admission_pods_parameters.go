package apiserver

import (
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// parameterLister decodes only the pods that a policy binding selects.
type parameterLister struct {
	rows      podtable.Lister
	namespace string
}

func (l parameterLister) ByNamespace(namespace string) cache.GenericNamespaceLister {
	return parameterLister{l.rows, namespace}
}

func (l parameterLister) List(selector labels.Selector) (pods []runtime.Object, err error) {
	rows, err := l.rows.Pods(l.namespace).List(selector)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		pods = append(pods, row.Pod())
	}
	return pods, nil
}

func (l parameterLister) Get(name string) (runtime.Object, error) {
	row, err := l.rows.Pods(l.namespace).Get(name)
	if err != nil {
		return nil, err
	}
	return row.Pod(), nil
}
