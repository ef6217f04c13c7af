package podtable

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/kube/deviceresources"
)

// FromPod returns the row of a decoded pod, which the row keeps. It omits the same fields as any other row, so that
// tests with fake clients notice a reader that needs more.
func FromPod(pod *corev1.Pod) *Row {
	r := &Row{
		sharedMeta: sharedMetaOf(pod.ObjectMeta), Template: templateOf(pod),
		Name: pod.Name, UID: pod.UID, ResourceVersion: pod.ResourceVersion, CreationTimestamp: pod.CreationTimestamp,
		NodeName: pod.Spec.NodeName, Hostname: pod.Spec.Hostname, Phase: pod.Status.Phase, PodIPs: pod.Status.PodIPs,
	}
	for i := range pod.Spec.Volumes {
		if v := &pod.Spec.Volumes[i]; v.ConfigMap == nil && v.Secret == nil && v.Projected == nil && v.DownwardAPI == nil && v.EmptyDir == nil {
			r.Volumes = append(r.Volumes, *v)
		}
	}
	if len(r.PodIPs) == 0 && pod.Status.PodIP != "" {
		r.PodIPs = []corev1.PodIP{{IP: pod.Status.PodIP}}
	}
	if pod.Status.StartTime != nil {
		r.StartTime = *pod.Status.StartTime
	}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodReady {
			r.ReadyStatus, r.ReadyTransitionTime = c.Status, c.LastTransitionTime
			break
		}
	}
	r.decoded.Store(pod)
	return r
}

func sharedMetaOf(meta metav1.ObjectMeta) *sharedMeta {
	annotations := meta.Annotations
	meta.Name, meta.UID, meta.ResourceVersion, meta.CreationTimestamp = "", "", "", metav1.Time{}
	meta.Annotations, meta.ManagedFields = nil, nil
	for key, value := range annotations {
		if isRowAnnotation(key) {
			metav1.SetMetaDataAnnotation(&meta, key, value)
		}
	}
	return &meta
}

// isRowAnnotation excludes the annotations of other programs, which are often large or different in each replica.
func isRowAnnotation(key string) bool {
	if strings.Contains(key, "velero.io/") { // Backups honor these like Tripod's own.
		return true
	}
	return strings.Contains(key, "tripod.dev/") || strings.Contains(key, "kubernetes.io/") && !strings.HasPrefix(key, "kubectl.")
}

func isTemplateCondition(t corev1.PodConditionType) bool {
	return t == corev1.PodResizePending || t == corev1.DisruptionTarget
}

func templateOf(pod *corev1.Pod) *corev1.Pod {
	status := &pod.Status
	t := &corev1.Pod{Spec: pod.Spec, Status: corev1.PodStatus{
		QOSClass: status.QOSClass, Reason: status.Reason, NominatedNodeName: status.NominatedNodeName,
		Resources: status.Resources, AllocatedResources: status.AllocatedResources,
		ResourceClaimStatuses: status.ResourceClaimStatuses, ExtendedResourceClaimStatus: status.ExtendedResourceClaimStatus,
		ContainerStatuses:          templateStatuses(status.ContainerStatuses),
		InitContainerStatuses:      templateStatuses(status.InitContainerStatuses),
		EphemeralContainerStatuses: templateStatuses(status.EphemeralContainerStatuses),
	}}
	deviceresources.Copy(&t.Status, status)
	t.Spec.NodeName, t.Spec.Hostname, t.Spec.Volumes = "", "", nil
	t.Spec.Containers, t.Spec.InitContainers = templateContainers(pod.Spec.Containers), templateContainers(pod.Spec.InitContainers)
	if a := pod.Spec.Affinity; a != nil {
		t.Spec.Affinity = &corev1.Affinity{PodAffinity: a.PodAffinity, PodAntiAffinity: a.PodAntiAffinity}
	}
	for _, c := range status.Conditions {
		if isTemplateCondition(c.Type) {
			t.Status.Conditions = append(t.Status.Conditions, corev1.PodCondition{Type: c.Type, Status: c.Status, Reason: c.Reason})
		}
	}
	return t
}

func templateContainers(containers []corev1.Container) (reduced []corev1.Container) {
	for i := range containers {
		c := &containers[i]
		reduced = append(reduced, corev1.Container{Name: c.Name, Image: c.Image, Ports: c.Ports, Resources: c.Resources, RestartPolicy: c.RestartPolicy})
	}
	return reduced
}

func templateStatuses(statuses []corev1.ContainerStatus) (reduced []corev1.ContainerStatus) {
	for i := range statuses {
		s := &statuses[i]
		reduced = append(reduced, corev1.ContainerStatus{Name: s.Name, RestartCount: s.RestartCount, ImageID: s.ImageID, Resources: s.Resources, AllocatedResources: s.AllocatedResources})
	}
	return reduced
}

// FromPods calls FromPod for each pod.
func FromPods(pods []*corev1.Pod) []*Row {
	rows := make([]*Row, len(pods))
	for i, pod := range pods {
		rows[i] = FromPod(pod)
	}
	return rows
}
