package apiserver

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/informers/core"
	coreinformers "k8s.io/client-go/informers/core/v1"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// This file keeps upstream's admission plugins from decoding all pods of a namespace at once.

// admissionInformerFactory replaces the pod listers of a factory. It is only for admission plugins, because the typed list of a namespace
// suits only PodSecurity. No other plugin uses that list.
type admissionInformerFactory struct {
	informers.SharedInformerFactory
}

type (
	coreGroup         struct{ core.Interface }
	coreVersion       struct{ coreinformers.Interface }
	podInformer       struct{ coreinformers.TypedPodInformer }
	parameterInformer struct{ informers.GenericInformer }
)

// Core implements informers.SharedInformerFactory.
func (f admissionInformerFactory) Core() core.Interface {
	return coreGroup{f.SharedInformerFactory.Core()}
}

func (g coreGroup) V1() coreinformers.Interface { return coreVersion{g.Interface.V1()} }

func (v coreVersion) Pods() coreinformers.TypedPodInformer { return podInformer{v.Interface.Pods()} }

func (i podInformer) Lister() corelisters.PodLister {
	return podSecurityLister{i.TypedPodInformer.Lister(), podtable.NewLister(i.Informer())}
}

// ForResource provides the parameters of admission policies.
func (f admissionInformerFactory) ForResource(resource schema.GroupVersionResource) (informers.GenericInformer, error) {
	if resource.GroupResource() == corev1.Resource("secrets") {
		return nil, errSecretsLackData // Upstream then starts an informer of its own.
	}
	informer, err := f.SharedInformerFactory.ForResource(resource)
	if err != nil {
		return nil, err
	}
	if resource == corev1.SchemeGroupVersion.WithResource("pods") {
		return parameterInformer{informer}, nil
	}
	return informer, nil
}

func (i parameterInformer) Lister() cache.GenericLister {
	return parameterLister{rows: podtable.NewLister(i.Informer())}
}
