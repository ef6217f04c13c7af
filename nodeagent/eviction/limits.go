// Package eviction is the policy for node-pressure eviction, ephemeral storage limits and preemption by critical pods.
// It uses kubelet's reasons and messages. The caller measures the usage.
package eviction

import (
	"fmt"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/tripod-cluster/tripod/internal/kube/resourcesum"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Reason is the status reason of an evicted pod, and the reason of its event.
const Reason = "Evicted"

// Disk is a pod's ephemeral storage usage in bytes. Volumes and containers that have not been measured are absent.
type Disk struct {
	Volumes    map[string]int64 // disk-backed emptyDir volumes, by name
	Containers map[string]int64 // writable layer plus logs, by container name

	ManagedFiles int64 // the hosts file and the termination messages
}

// criticalPriority is the lowest priority of a system-critical pod.
const criticalPriority = 2_000_000_000

// HasStorageLimit reports whether the pod has an ephemeral storage limit or a disk-backed emptyDir with a sizeLimit.
func HasStorageLimit(pod *v1.Pod) bool {
	if HasContainerStorageLimit(pod) {
		return true
	}
	for i := range pod.Spec.Volumes {
		if _, limited := SizeLimit(&pod.Spec.Volumes[i]); limited {
			return true
		}
	}
	return false
}

// SizeLimit returns the sizeLimit of a disk-backed emptyDir volume, and false if v has none.
func SizeLimit(v *v1.Volume) (resource.Quantity, bool) {
	if v.EmptyDir == nil || v.EmptyDir.Medium != v1.StorageMediumDefault || v.EmptyDir.SizeLimit == nil || v.EmptyDir.SizeLimit.Sign() <= 0 {
		return resource.Quantity{}, false
	}
	return *v.EmptyDir.SizeLimit, true
}

// HasContainerStorageLimit reports whether a container of the pod has an ephemeral storage limit.
func HasContainerStorageLimit(pod *v1.Pod) bool {
	_, limited := podEphemeralStorageLimit(pod)
	return limited
}

func podEphemeralStorageLimit(pod *v1.Pod) (resource.Quantity, bool) {
	l, ok := resourcesum.Limits(pod, resourcehelper.PodResourcesOptions{})[v1.ResourceEphemeralStorage]
	return l, ok
}

// OverLimit returns the eviction message if the pod exceeds a storage limit, and otherwise "".
func OverLimit(pod *v1.Pod, use Disk) string {
	if Critical(pod) {
		return ""
	}
	total := use.ManagedFiles
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		total += use.Volumes[v.Name]
		if l, limited := SizeLimit(v); limited && use.Volumes[v.Name] > l.Value() {
			return fmt.Sprintf("Usage of EmptyDir volume %q exceeds the limit %q. ", v.Name, l.String())
		}
	}
	for _, bytes := range use.Containers {
		total += bytes
	}
	if l, limited := podEphemeralStorageLimit(pod); limited && total > l.Value() {
		return fmt.Sprintf("Pod ephemeral local storage usage exceeds the total limit of containers %s. ", l.String())
	}
	for _, c := range longRunningContainers(pod) {
		if l := c.Resources.Limits.StorageEphemeral(); l.Sign() > 0 && use.Containers[c.Name] > l.Value() {
			return fmt.Sprintf("Container %s exceeded its local ephemeral storage limit %q. ", c.Name, l.String())
		}
	}
	return ""
}

// longRunningContainers returns the pod's regular containers and sidecars.
func longRunningContainers(pod *v1.Pod) []v1.Container {
	out := append([]v1.Container(nil), pod.Spec.Containers...)
	for i := range pod.Spec.InitContainers {
		if c := &pod.Spec.InitContainers[i]; pods.Restartable(c) {
			out = append(out, *c)
		}
	}
	return out
}
