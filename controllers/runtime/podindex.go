package runtime

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
)

// PodIndex finds pods by their controller, their node or their claims without a
// walk through all of them. The pods are shared and must not be changed. In
// controld, each lookup has to decode them.
type PodIndex struct{ rows podindex.Index }

// NewPodIndex adds the indexes to the pod informer, once for all its users.
func NewPodIndex(pods cache.SharedIndexInformer) (x PodIndex, err error) {
	x.rows, err = podindex.New(pods)
	return x, err
}

// OwnedBy returns the pods whose controller has the UID.
func (x PodIndex) OwnedBy(uid types.UID) []*corev1.Pod { return podindex.Whole(x.rows.OwnedBy(uid)) }

// Orphans returns the namespace's pods without a controller.
func (x PodIndex) Orphans(namespace string) []*corev1.Pod {
	return podindex.Whole(x.rows.Orphans(namespace))
}

// OnNode returns the pods bound to the node.
func (x PodIndex) OnNode(node string) []*corev1.Pod { return podindex.Whole(x.rows.OnNode(node)) }

// Naming returns the pods that name the PersistentVolumeClaim, be it the claim
// of an ephemeral volume.
func (x PodIndex) Naming(namespace, claim string) []*corev1.Pod {
	return podindex.Whole(x.rows.Naming(namespace, claim))
}

// ClaimNames returns the names of the PersistentVolumeClaims that a pod names,
// those of its ephemeral volumes too.
func ClaimNames(pod *corev1.Pod) []string {
	return podindex.VolumeClaimNames(pod.Name, pod.Spec.Volumes)
}

// EphemeralClaimName returns the name of the claim of a pod's ephemeral volume.
func EphemeralClaimName(pod *corev1.Pod, v *corev1.Volume) string { return pod.Name + "-" + v.Name }
