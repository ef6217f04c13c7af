package apiserver

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/admission"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/kubernetes/pkg/apis/core"
	coreconversion "k8s.io/kubernetes/pkg/apis/core/v1"

	"github.com/tripod-cluster/tripod/api/restorehold"
)

// restoreHoldMutator is a mutating admission plugin that gates the new pods that a restore holds. It follows the
// webhooks, so it sees their images and volumes, and NamespaceLifecycle, which waits for the cache of namespaces.
type restoreHoldMutator struct{ namespaces corelisters.NamespaceLister }

// Handles implements admission.Interface.
func (restoreHoldMutator) Handles(operation admission.Operation) bool {
	return operation == admission.Create
}

// Admit implements admission.MutationInterface.
func (m restoreHoldMutator) Admit(_ context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	pod, isPod := a.GetObject().(*core.Pod)
	if !isPod {
		return nil
	}
	// A copy of a held pod, such as from a backup, must not bring a gate that nothing would remove.
	delete(pod.Labels, restorehold.Gate)
	pod.Spec.SchedulingGates = slices.DeleteFunc(pod.Spec.SchedulingGates, func(g core.PodSchedulingGate) bool { return g.Name == restorehold.Gate })
	holds, err := m.matchingHolds(a.GetNamespace(), pod)
	if err != nil || len(holds) == 0 {
		return err
	}
	if pod.Spec.NodeName != "" {
		return admission.NewForbidden(a, fmt.Errorf("a restore holds its volume because of a newer pod or version, and a pod with a nodeName cannot wait: "+
			"create it later, or end the hold with `%s`", holds[0].ReleaseCommand(a.GetNamespace())))
	}
	pod.Spec.SchedulingGates = append(pod.Spec.SchedulingGates, core.PodSchedulingGate{Name: restorehold.Gate})
	metav1.SetMetaDataLabel(&pod.ObjectMeta, restorehold.Gate, "true")
	return nil
}

func (m restoreHoldMutator) matchingHolds(name string, pod *core.Pod) ([]restorehold.Hold, error) {
	namespace, err := m.namespaces.Get(name)
	if apierrors.IsNotFound(err) { // A namespace that was just created has no holds.
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	holds := restorehold.Of(namespace)
	if len(holds) == 0 {
		return nil, nil
	}
	var spec corev1.PodSpec
	if err := coreconversion.Convert_core_PodSpec_To_v1_PodSpec(&pod.Spec, &spec, nil); err != nil {
		return nil, err
	}
	return restorehold.Matching(holds, &spec), nil
}
