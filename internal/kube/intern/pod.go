package intern

import (
	"bytes"
	"hash/crc32"
	"maps"
	"reflect"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	recentPodGroups = 256
	// maxReferenceBytes bounds the memory of the recent pods.
	maxReferenceBytes = 64 << 10
	// lengthTolerance is how much the encodings of replicas differ in length because of addresses and node names.
	lengthTolerance = 32

	// Protobuf field numbers of Pod and ObjectMeta.
	metadataField, generateNameField, namespaceField, managedFieldsField = 1, 2, 3, 17
)

var podMessage = sync.OnceValue(func() *messageType {
	pod := describeMessage(reflect.TypeFor[corev1.Pod]())
	pod.fields[metadataField].message.fields[managedFieldsField] = nil
	return pod
})

// referencePod is a pod with its encoding. Other pods are decoded as changes to it.
type referencePod struct {
	group   string
	pod     *corev1.Pod
	encoded []byte
}

// DecodePod decodes the protobuf of a v1.Pod, without Kubernetes' envelope, and sets its resource version. It applies
// no defaults and keeps no reference to raw. The result shares memory with other pods, so nobody may modify any part of
// it. Transform returns it unchanged.
func (s *Objects) DecodePod(raw []byte, resourceVersion string) (*corev1.Pod, error) {
	group := appendPodGroup(make([]byte, 0, 64), raw)
	slot := &s.recentPods[crc32.ChecksumIEEE(group)%recentPodGroups]
	reference := slot.Load()
	if reference == nil || reference.group != string(group) {
		reference = s.findReference(string(group))
	}
	pod := new(*reference.pod)
	if !podMessage().update(reflect.ValueOf(pod).Elem(), reference.encoded, raw) {
		*pod = corev1.Pod{}
		if err := pod.Unmarshal(raw); err != nil {
			return nil, err
		}
		raw = nil // An unusual encoding cannot serve as a reference.
	}
	pod.TypeMeta, pod.ResourceVersion, pod.ManagedFields = metav1.TypeMeta{}, resourceVersion, []metav1.ManagedFieldsEntry{}
	if raw != nil && (reference.group != string(group) || reference.outdatedBy(pod, raw)) {
		reference = &referencePod{group: string(group), pod: pod, encoded: bytes.Clone(raw)}
		s.remember(reflect.ValueOf(pod), groupKey{reflect.TypeOf(pod), reference.group})
		s.lastPod.Store(reference)
	}
	if len(reference.encoded) <= maxReferenceBytes {
		slot.Store(reference)
	}
	return pod, nil
}

// appendPodGroup appends the pod's namespace and generateName, which the replicas of a workload have in common.
func appendPodGroup(dst, pod []byte) []byte {
	metadata := fieldPayload(pod, metadataField)
	dst = append(append(dst, fieldPayload(metadata, namespaceField)...), '/')
	return append(dst, fieldPayload(metadata, generateNameField)...)
}

// findReference returns a reference for a group that was not seen recently. It may belong to another group, because
// even unrelated pods share their tolerations and token volume.
func (s *Objects) findReference(group string) *referencePod {
	if sibling := s.sibling(groupKey{reflect.TypeFor[*corev1.Pod](), group}); sibling.IsValid() {
		pod := sibling.Interface().(*corev1.Pod)
		// Marshal needs a copy, because it caches strings in quantities.
		if encoded, err := pod.DeepCopy().Marshal(); err == nil {
			return &referencePod{group: group, pod: pod, encoded: encoded}
		}
	}
	if last := s.lastPod.Load(); last != nil {
		return last
	}
	return &referencePod{pod: &corev1.Pod{}}
}

// outdatedBy reports whether pod is a better reference for the group. Running pods are preferred, because they stay in
// the caches. A rollout changes the labels.
func (r *referencePod) outdatedBy(pod *corev1.Pod, encoded []byte) bool {
	if running := pod.Status.Phase == corev1.PodRunning; running != (r.pod.Status.Phase == corev1.PodRunning) {
		return running
	}
	growth := len(encoded) - len(r.encoded)
	return max(growth, -growth) > lengthTolerance || !sameLabels(pod.Labels, r.pod.Labels)
}

func sameLabels(a, b map[string]string) bool {
	return reflect.ValueOf(a).UnsafePointer() == reflect.ValueOf(b).UnsafePointer() || maps.Equal(a, b)
}
