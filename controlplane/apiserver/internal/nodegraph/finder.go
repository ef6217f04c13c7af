package nodegraph

import (
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"
	"k8s.io/component-helpers/storage/ephemeral"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	pvutil "k8s.io/kubernetes/pkg/api/v1/persistentvolume"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	// podsByNode has the name and the content of the controllers' index, so that they share it.
	podsByNode     = "nodeName"
	volumesByClaim = "nodegraph-claim"
)

// podFinder finds the pod through which a node is related to an object.
type podFinder struct{ pods, volumes cache.Indexer }

func newPodFinder(factory informers.SharedInformerFactory) (*podFinder, error) {
	core := factory.Core().V1()
	f := &podFinder{pods: podtable.Rows(core.Pods().Informer()).GetIndexer(), volumes: core.PersistentVolumes().Informer().GetIndexer()}
	if err := errors.Join(f.pods.AddIndexers(cache.Indexers{podsByNode: nodeOfPod}), f.volumes.AddIndexers(cache.Indexers{volumesByClaim: claimOfVolume})); err != nil {
		return nil, fmt.Errorf("add the indexes of the node authorizer: %w", err)
	}
	return f, nil
}

func nodeOfPod(o any) ([]string, error) {
	if pod, ok := o.(*podtable.Row); ok && pod.NodeName != "" {
		return []string{pod.NodeName}, nil
	}
	return nil, nil
}

func claimOfVolume(o any) ([]string, error) {
	if pv, ok := o.(*corev1.PersistentVolume); ok && pv.Spec.ClaimRef != nil {
		return []string{pv.Spec.ClaimRef.Namespace + "/" + pv.Spec.ClaimRef.Name}, nil
	}
	return nil, nil
}

// find returns a pod of the node that matches, or nil.
func (f *podFinder) find(node string, matches func(*podtable.Row) bool) *corev1.Pod {
	pods, _ := f.pods.ByIndex(podsByNode, node) // fails only for an unknown index
	for _, o := range pods {
		if pod := o.(*podtable.Row); matches(pod) {
			return pod.Pod()
		}
	}
	return nil
}

// get returns the pod with the informer's key, or nil.
func (f *podFinder) get(key string) *corev1.Pod {
	o, _, _ := f.pods.GetByKey(key) // cannot fail
	if row, ok := o.(*podtable.Row); ok {
		return row.Pod()
	}
	return nil
}

// matcher returns a function that reports whether a pod relates its node to the object of a request. It returns nil if
// pods have no bearing on the request.
func (f *podFinder) matcher(request authorizer.Attributes) func(*podtable.Row) bool {
	namespace, name := request.GetNamespace(), request.GetName()
	if !request.IsResourceRequest() || name == "" {
		return nil
	}
	var refers func(*podtable.Row) bool
	switch (schema.GroupResource{Group: request.GetAPIGroup(), Resource: request.GetResource()}) {
	case corev1.Resource("pods"):
		if !request.IsReadOnly() { // Admission restricts the writes.
			return nil
		}
		return func(pod *podtable.Row) bool { return pod.Name == name && pod.Namespace == namespace }
	case corev1.Resource("serviceaccounts"):
		refers = func(pod *podtable.Row) bool {
			return pod.Namespace == namespace && pod.Template.Spec.ServiceAccountName == name
		}
	case corev1.Resource("configmaps"):
		refers = func(pod *podtable.Row) bool {
			return pod.Namespace == namespace && hasReference(pod, podutil.VisitPodConfigmapNames, name)
		}
	case corev1.Resource("secrets"):
		refers = func(pod *podtable.Row) bool {
			return pod.Namespace == namespace && hasReference(pod, podutil.VisitPodSecretNames, name) ||
				f.hasVolume(pod, func(pv *corev1.PersistentVolume) bool { return needsSecretOnNode(pv, namespace, name) })
		}
	case corev1.Resource("persistentvolumeclaims"):
		refers = func(pod *podtable.Row) bool {
			return pod.Namespace == namespace && slices.Contains(claimNames(pod), name)
		}
	case corev1.Resource("persistentvolumes"):
		refers = func(pod *podtable.Row) bool {
			return f.hasVolume(pod, func(pv *corev1.PersistentVolume) bool { return pv.Name == name })
		}
	case resourcev1.Resource("resourceclaims"):
		refers = func(pod *podtable.Row) bool { return pod.Namespace == namespace && usesResourceClaim(pod, name) }
	default:
		return nil
	}
	return func(pod *podtable.Row) bool {
		_, isMirror := pod.Annotations[corev1.MirrorPodAnnotationKey] // Nodes create these, so their references do not count.
		return !isMirror && refers(pod)
	}
}

// hasVolume reports whether a PV that is bound to one of the pod's PVCs matches.
func (f *podFinder) hasVolume(pod *podtable.Row, matches func(*corev1.PersistentVolume) bool) bool {
	return slices.ContainsFunc(claimNames(pod), func(claim string) bool {
		volumes, _ := f.volumes.ByIndex(volumesByClaim, pod.Namespace+"/"+claim) // fails only for an unknown index
		return slices.ContainsFunc(volumes, func(o any) bool { return matches(o.(*corev1.PersistentVolume)) })
	})
}

func claimNames(pod *podtable.Row) (names []string) {
	for i := range pod.Volumes {
		switch v := &pod.Volumes[i]; {
		case v.PersistentVolumeClaim != nil:
			names = append(names, v.PersistentVolumeClaim.ClaimName)
		case v.Ephemeral != nil:
			names = append(names, ephemeral.VolumeClaimName(pod.Partial(), v))
		}
	}
	return names
}

// hasReference reports whether visit comes across name. The result of visit cannot tell, because it ignores containers.
func hasReference(pod *podtable.Row, visit func(*corev1.Pod, podutil.Visitor) bool, name string) (found bool) {
	if !pod.MayContain(name) {
		return false
	}
	visit(pod.Pod(), func(reference string) bool {
		found = found || reference == name
		return !found
	})
	return found
}

func needsSecretOnNode(pv *corev1.PersistentVolume, namespace, name string) (found bool) {
	pvutil.VisitPVSecretNames(pv, func(secretNamespace, secretName string, onNode bool) bool {
		found = found || onNode && secretNamespace == namespace && secretName == name
		return !found
	})
	return found
}

func usesResourceClaim(pod *podtable.Row, name string) bool {
	for claim := range resourceclaim.PodClaims(pod.Partial()) {
		if claim == name {
			return true
		}
	}
	return false
}
