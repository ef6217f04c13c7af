package whatif

import (
	"cmp"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

const serviceKind = "Service"

// groupKey identifies a group of pods, which is a workload or a Service.
type groupKey struct{ kind, namespace, name string }

type groupSize struct {
	replicas, ready int
	// onlyNode is the node that has all ready pods of the group, or "".
	onlyNode string
}

type namespacedLabel struct{ namespace, key, value string }

// groupIndex knows the workloads and Services of the initial state.
type groupIndex struct {
	sim   *simulation.Simulation
	sizes map[groupKey]groupSize
	// services has each Service under one label of its selector, so that a pod is not matched against all Services.
	services map[namespacedLabel][]*v1.Service
}

func newGroupIndex(sim *simulation.Simulation) *groupIndex {
	index := &groupIndex{sim: sim, sizes: map[groupKey]groupSize{}, services: map[namespacedLabel][]*v1.Service{}}
	for _, service := range sim.Initial().Services {
		index.addService(service)
	}
	var pod v1.Pod
	for _, row := range sim.Initial().Rows {
		if row.DeletionTimestamp == nil && !row.Terminal() {
			row.PartialInto(&pod)
			index.addPod(&pod)
		}
	}
	return index
}

func (x *groupIndex) addService(service *v1.Service) {
	var rarest namespacedLabel
	for key, value := range service.Spec.Selector {
		if label := (namespacedLabel{service.Namespace, key, value}); rarest.key == "" || len(x.services[label]) < len(x.services[rarest]) {
			rarest = label
		}
	}
	if rarest.key != "" && service.Spec.Type != v1.ServiceTypeExternalName {
		x.services[rarest] = append(x.services[rarest], service)
	}
}

func (x *groupIndex) addPod(pod *v1.Pod) {
	if x.isSwitchedOff(pod) {
		return
	}
	for _, key := range x.groupsOf(pod) {
		size := x.sizes[key]
		size.replicas++
		if simulation.IsPodReady(pod) {
			if size.ready++; size.ready == 1 {
				size.onlyNode = pod.Spec.NodeName
			} else if size.onlyNode != pod.Spec.NodeName {
				size.onlyNode = ""
			}
		}
		x.sizes[key] = size
	}
}

// isSwitchedOff reports whether the pod is on a host that the autoscaler has switched off. Such a pod is no replica.
func (x *groupIndex) isSwitchedOff(pod *v1.Pod) bool {
	node := x.sim.Node(pod.Spec.NodeName)
	return node != nil && autoscaling.Suspended(node)
}

func (x *groupIndex) groupsOf(pod *v1.Pod) (keys []groupKey) {
	if workload, ok := workloadOf(x.sim, pod); ok {
		keys = append(keys, workload)
	}
	for key, value := range pod.Labels {
		for _, service := range x.services[namespacedLabel{pod.Namespace, key, value}] {
			if labels.ValidatedSetSelector(service.Spec.Selector).Matches(labels.Set(pod.Labels)) {
				keys = append(keys, groupKey{serviceKind, service.Namespace, service.Name})
			}
		}
	}
	return keys
}

// workloadOf returns a pod's controller, or the Deployment of its ReplicaSet.
func workloadOf(sim *simulation.Simulation, pod *v1.Pod) (groupKey, bool) {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil || owner.Kind == "Node" {
		return groupKey{}, false
	}
	if set, ok := sim.ControllerOf(pod).(*appsv1.ReplicaSet); ok {
		owner = cmp.Or(metav1.GetControllerOfNoCopy(set), owner)
	}
	return groupKey{owner.Kind, pod.Namespace, owner.Name}, true
}

// impacts returns the outcome for every group that loses a ready pod.
func (x *groupIndex) impacts(pods []*displacedPod) (workloads, services []report.Impact) {
	lost := map[groupKey][]report.Pod{}
	for _, d := range pods {
		if simulation.IsPodReady(d.pod) && !x.isSwitchedOff(d.pod) {
			for _, key := range x.groupsOf(d.pod) {
				lost[key] = append(lost[key], d.result)
			}
		}
	}
	workloads, services = []report.Impact{}, []report.Impact{}
	for key, results := range lost {
		if impact := newImpact(key, x.sizes[key], results); key.kind == serviceKind {
			services = append(services, impact)
		} else {
			workloads = append(workloads, impact)
		}
	}
	byName := func(a, b report.Impact) int { return cmp.Compare(a.String(), b.String()) }
	slices.SortFunc(workloads, byName)
	slices.SortFunc(services, byName)
	return workloads, services
}

func newImpact(key groupKey, size groupSize, lost []report.Pod) report.Impact {
	impact := report.Impact{
		Kind: key.kind, Namespace: key.namespace, Name: key.name,
		Replicas: size.replicas, Ready: size.ready, Remaining: max(size.ready-len(lost), 0), Outcome: report.Stops,
	}
	var delays []int64
	for _, pod := range lost {
		switch pod.Outcome {
		case report.Moves:
			delays = append(delays, pod.AfterSeconds)
		case report.Unknown:
			impact.Outcome = report.Unknown
		}
	}
	switch impact.Moving = len(delays); {
	case impact.Remaining > 0:
		impact.Outcome = report.Survives
	case impact.Moving > 0:
		impact.Outcome, impact.AfterSeconds = report.Interrupted, slices.Min(delays)
	}
	return impact
}
