// Package eviction decides which pods this node ends since they take more of it than
// they may, or than it has, with kubelet's reasons. It looks at figures that others measured.
package eviction

import (
	"fmt"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Reason is that of a pod that was evicted, and of the event.
const Reason = "Evicted"

// Disk is what a pod takes of the host's disks, in bytes. What is not measured yet is not there.
type Disk struct {
	Volumes    map[string]int64 // emptyDirs that are not in memory, by name
	Containers map[string]int64 // what a container wrote beside its volumes, and its logs
}

// critical is the priority from which on pods are the system's own.
const critical = 2_000_000_000

// Measured says whether limits of the pod need its figures.
func Measured(pod *v1.Pod) bool {
	if Containers(pod) {
		return true
	}
	for i := range pod.Spec.Volumes {
		if _, limited := SizeLimit(&pod.Spec.Volumes[i]); limited {
			return true
		}
	}
	return false
}

// SizeLimit is the most that a volume on the host's disk may hold.
func SizeLimit(v *v1.Volume) (resource.Quantity, bool) {
	if v.EmptyDir == nil || v.EmptyDir.Medium != v1.StorageMediumDefault || v.EmptyDir.SizeLimit == nil || v.EmptyDir.SizeLimit.Sign() <= 0 {
		return resource.Quantity{}, false
	}
	return *v.EmptyDir.SizeLimit, true
}

// Containers says whether limits of the pod need to know what its containers wrote.
func Containers(pod *v1.Pod) bool {
	_, limited := podLimit(pod)
	return limited
}

func podLimit(pod *v1.Pod) (resource.Quantity, bool) {
	l, ok := resourcehelper.PodLimits(pod, resourcehelper.PodResourcesOptions{})[v1.ResourceEphemeralStorage]
	return l, ok
}

// OverLimit returns why the pod is to be evicted for what it has on the disk; "": it is not.
func OverLimit(pod *v1.Pod, use Disk) string {
	if Critical(pod) {
		return ""
	}
	var total int64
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
	if l, limited := podLimit(pod); limited && total > l.Value() {
		return fmt.Sprintf("Pod ephemeral local storage usage exceeds the total limit of containers %s. ", l.String())
	}
	for _, c := range running(pod) {
		if l := c.Resources.Limits.StorageEphemeral(); l.Sign() > 0 && use.Containers[c.Name] > l.Value() {
			return fmt.Sprintf("Container %s exceeded its local ephemeral storage limit %q. ", c.Name, l.String())
		}
	}
	return ""
}

// running are the containers that run as long as the pod.
func running(pod *v1.Pod) []v1.Container {
	out := append([]v1.Container(nil), pod.Spec.Containers...)
	for i := range pod.Spec.InitContainers {
		if c := &pod.Spec.InitContainers[i]; pods.Restartable(c) {
			out = append(out, *c)
		}
	}
	return out
}
