package simulation

import (
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corehelpers "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/klog/v2"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing"
)

// StartNode adds or updates the Node of a host that is off as it will be when the host is up: without temporary taints
// and terminating pods, and with a pod of every matching DaemonSet. An operator's cordon stays.
func (s *Simulation) StartNode(node *v1.Node) {
	started := *node
	started.Spec.Taints = slices.DeleteFunc(slices.Clone(node.Spec.Taints), isTemporaryTaint)
	state, _ := autoscaling.StateOf(node)
	started.Spec.Unschedulable = node.Spec.Unschedulable && !state.Cordoned
	if len(state.Allocatable) > 0 {
		started.Status.Allocatable = state.Allocatable
	}
	s.SetNode(&started)
	hasPod := map[types.UID]bool{}
	for _, pod := range s.PodsOn(node.Name) {
		if pod.DeletionTimestamp != nil {
			s.RemovePod(pod)
		} else if owner := metav1.GetControllerOfNoCopy(pod); owner != nil {
			hasPod[owner.UID] = true
		}
	}
	for _, set := range s.initial.DaemonSets {
		if !hasPod[set.UID] && set.DeletionTimestamp == nil && daemonRunsOn(&set.Spec.Template.Spec, &started) {
			s.AddPod(daemonPod(set, node.Name))
		}
	}
}

func isTemporaryTaint(taint v1.Taint) bool {
	switch taint.Key {
	case v1.TaintNodeOutOfService:
		return taint.Value == fencing.TaintValue // An operator's taint stays until the operator removes it.
	case v1.TaintNodeNotReady, v1.TaintNodeUnreachable, v1.TaintNodeUnschedulable, v1.TaintNodeNetworkUnavailable,
		v1.TaintNodeMemoryPressure, v1.TaintNodeDiskPressure, v1.TaintNodePIDPressure,
		"node.cloudprovider.kubernetes.io/shutdown", autoscaling.CandidateTaint, autoscaling.DrainingTaint, autoscaling.SuspendedTaint:
		return true
	}
	kind, _, found := strings.Cut(taint.Key, ".cluster-autoscaler.kubernetes.io/")
	return found && (kind == "startup-taint" || kind == "status-taint" || kind == "ignore-taint")
}

func daemonRunsOn(spec *v1.PodSpec, node *v1.Node) bool {
	matches, err := nodeaffinity.GetRequiredNodeAffinity(&v1.Pod{Spec: *spec}).Match(node)
	if err != nil || !matches || spec.NodeName != "" && spec.NodeName != node.Name {
		return false
	}
	return !slices.ContainsFunc(node.Spec.Taints, func(taint v1.Taint) bool {
		return taint.Effect != v1.TaintEffectPreferNoSchedule && !corehelpers.TolerationsTolerateTaint(klog.Background(), spec.Tolerations, &taint, true)
	})
}

func daemonPod(set *appsv1.DaemonSet, node string) *v1.Pod {
	template := set.Spec.Template.DeepCopy()
	pod := &v1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Namespace, pod.Name, pod.Spec.NodeName = set.Namespace, set.Name+replacementSuffix+node, node
	pod.UID = types.UID(pod.Namespace + "/" + pod.Name)
	pod.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(set, appsv1.SchemeGroupVersion.WithKind("DaemonSet"))}
	for _, containers := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range containers {
			applyPodDefaults(&containers[i], pod.Spec.HostNetwork)
		}
	}
	return pod
}

// applyPodDefaults sets the defaults that the API server applies to a pod but not to a template.
func applyPodDefaults(container *v1.Container, hostNetwork bool) {
	requests := v1.ResourceList{}
	maps.Copy(requests, container.Resources.Limits)
	maps.Copy(requests, container.Resources.Requests)
	container.Resources.Requests = requests
	if hostNetwork {
		for i := range container.Ports {
			container.Ports[i].HostPort = container.Ports[i].ContainerPort
		}
	}
}
