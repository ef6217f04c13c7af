package podtable

import (
	"sync"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
)

// sharedMeta is embedded under an unexported name, so that no caller mistakes it for a pod's complete metadata.
type sharedMeta = metav1.ObjectMeta

// Row is one version of a pod. It is immutable, and stays valid after the pod has changed or has been deleted. It
// implements metav1.Object, whose setters must not be called.
type Row struct {
	// sharedMeta has the metadata that is not listed below, except for the managed fields. Of the annotations, it has only
	// those under tripod.dev, velero.io and kubernetes.io, without kubectl's.
	*sharedMeta
	Name              string
	UID               types.UID
	ResourceVersion   string
	CreationTimestamp metav1.Time

	// Template has the fields that are usually equal in replicas, which then share it. It has no metadata.
	//   - The spec lacks NodeName, Hostname, Volumes and the node affinity.
	//   - Containers and init containers have only Name, Image, Ports, Resources and RestartPolicy.
	//   - The status has only QOSClass, Reason, NominatedNodeName, the resources, the resource claims, and the type, status
	//     and reason of the conditions PodResizePending and DisruptionTarget.
	//   - Container statuses have only Name, RestartCount, ImageID, Resources and AllocatedResources.
	Template *corev1.Pod

	NodeName, Hostname string
	// Volumes lacks those of the types configMap, secret, projected, downwardAPI and emptyDir.
	Volumes []corev1.Volume

	Phase corev1.PodPhase
	// PodIPs starts with status.podIP.
	PodIPs []corev1.PodIP
	// StartTime is zero if the pod has none.
	StartTime metav1.Time
	// ReadyStatus and ReadyTransitionTime are those of the condition Ready, or zero if the pod lacks it.
	ReadyStatus         corev1.ConditionStatus
	ReadyTransitionTime metav1.Time

	// encoding and recent are nil in a row from FromPod, which always has its decoded pod.
	encoding Encoding
	recent   *recentPods
	decoding sync.Mutex
	decoded  atomic.Pointer[corev1.Pod]
}

func (r *Row) objectMeta() metav1.ObjectMeta {
	meta := *r.sharedMeta
	meta.Name, meta.UID, meta.ResourceVersion, meta.CreationTimestamp = r.Name, r.UID, r.ResourceVersion, r.CreationTimestamp
	return meta
}

// Partial returns a pod that has only the fields of the row, and is much cheaper than Pod. It shares the row's memory,
// and must never be sent in an update.
func (r *Row) Partial() *corev1.Pod {
	pod := &corev1.Pod{}
	r.PartialInto(pod)
	return pod
}

// PartialInto overwrites pod with the result of Partial.
func (r *Row) PartialInto(pod *corev1.Pod) {
	*pod = *r.Template
	pod.ObjectMeta = r.objectMeta()
	pod.Spec.NodeName, pod.Spec.Hostname, pod.Spec.Volumes = r.NodeName, r.Hostname, r.Volumes
	pod.Status.Phase, pod.Status.PodIPs = r.Phase, r.PodIPs
	if len(r.PodIPs) > 0 {
		pod.Status.PodIP = r.PodIPs[0].IP
	}
	if !r.StartTime.IsZero() {
		pod.Status.StartTime = new(r.StartTime)
	}
	if r.ReadyStatus != "" {
		ready := corev1.PodCondition{Type: corev1.PodReady, Status: r.ReadyStatus, LastTransitionTime: r.ReadyTransitionTime}
		pod.Status.Conditions = append([]corev1.PodCondition{ready}, pod.Status.Conditions...)
	}
}

// Ready reports whether the condition Ready is true.
func (r *Row) Ready() bool { return r.ReadyStatus == corev1.ConditionTrue }

// Terminal reports whether the pod has succeeded or failed.
func (r *Row) Terminal() bool { return r.Phase == corev1.PodSucceeded || r.Phase == corev1.PodFailed }

// These methods replace those of sharedMeta, which lacks the fields.

func (r *Row) GetName() string                   { return r.Name }
func (r *Row) GetUID() types.UID                 { return r.UID }
func (r *Row) GetResourceVersion() string        { return r.ResourceVersion }
func (r *Row) GetCreationTimestamp() metav1.Time { return r.CreationTimestamp }
func (r *Row) GetObjectMeta() metav1.Object      { return r }
func (r *Row) String() string                    { return r.Namespace + "/" + r.Name }

// GetObjectKind implements runtime.Object, so that an Event can refer to a row.
func (*Row) GetObjectKind() schema.ObjectKind { return &metav1.TypeMeta{APIVersion: "v1", Kind: "Pod"} }

// DeepCopyObject returns r itself, because a row is immutable.
func (r *Row) DeepCopyObject() runtime.Object { return r }
