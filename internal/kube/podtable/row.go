package podtable

import (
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
	// those under kubernetes.io that kubectl does not own.
	*sharedMeta
	Name              string
	UID               types.UID
	ResourceVersion   string
	CreationTimestamp metav1.Time

	// Template has the fields that are usually equal in replicas, which then share it. It has no metadata.
	//   - The spec lacks NodeName, Hostname, Volumes, EphemeralContainers and the node affinity.
	//   - Containers and init containers have only Name, Ports, Resources and RestartPolicy.
	//   - The status has only QOSClass, Reason, NominatedNodeName, the resources, the resource claims, and the type, status
	//     and reason of the conditions PodResizePending and DisruptionTarget.
	//   - Statuses of containers and init containers have only Name, Resources and AllocatedResources.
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

	decoded atomic.Pointer[corev1.Pod]
}

// Pod returns the whole pod, which must not be modified. It may lack the managed fields. Unless the pod was used
// recently, it has to be decoded, so two calls can return different pointers.
func (r *Row) Pod() *corev1.Pod {
	return r.decoded.Load()
}

// Partial returns a pod that has only the fields of the row, and is much cheaper than Pod. It shares the row's memory,
// and must never be sent in an update.
func (r *Row) Partial() *corev1.Pod {
	pod := new(*r.Template)
	pod.ObjectMeta = *r.sharedMeta
	pod.Name, pod.UID, pod.ResourceVersion, pod.CreationTimestamp = r.Name, r.UID, r.ResourceVersion, r.CreationTimestamp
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
	return pod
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
