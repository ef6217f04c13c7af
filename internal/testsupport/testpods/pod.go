package testpods

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const (
	nameAlphabet = "bcdfghjklmnpqrstvwxz2456789"
	hexAlphabet  = "0123456789abcdef"
)

// NodeName returns the name of a node, counted from 0.
func NodeName(node int) string { return fmt.Sprintf("node-%05d", node) }

// NodeIP returns a node's address, which is in the range that RFC 2544 reserves for benchmarks.
func NodeIP(node int) string { return fmt.Sprintf("198.18.%d.%d", node/250, 1+node%250) }

// NodeNetwork contains every NodeIP.
const NodeNetwork = "198.18.0.0/16"

// PodCIDR returns a node's part of 10.128.0.0/9.
func PodCIDR(node int) string { return fmt.Sprintf("10.%d.%d.0/24", 128+node/256, node%256) }

// PodIP returns an address in the node's PodCIDR. The addresses repeat after 253 slots.
func PodIP(node, slot int) string {
	return fmt.Sprintf("10.%d.%d.%d", 128+node/256, node%256, 2+slot%253)
}

// Pods yields the first n pods of the workloads 0, 1, 2 and so on, assigned to the nodes in turn.
func Pods(n, nodes int) iter.Seq[*corev1.Pod] {
	return func(yield func(*corev1.Pod) bool) {
		for index, done := 0, 0; done < n; index++ {
			w := NewWorkload(index)
			for replica := range min(w.Replicas, n-done) {
				if !yield(w.Pod(replica, done%nodes, done/nodes)) {
					return
				}
				done++
			}
		}
	}
}

func (w *Workload) podMeta() metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: w.Namespace, GenerateName: w.replicaSetName() + "-", Generation: 1, Labels: w.podLabels,
		Annotations: w.template.Annotations, OwnerReferences: ownedBy("ReplicaSet", w.replicaSetName(), w.replicaSetUID)}
}

// Admission adds these tolerations and this volume to every pod.
var (
	tolerations = []corev1.Toleration{
		{Key: corev1.TaintNodeNotReady, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: new(int64(300))},
		{Key: corev1.TaintNodeUnreachable, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: new(int64(300))},
	}
	tokenVolume = corev1.VolumeSource{Projected: &corev1.ProjectedVolumeSource{DefaultMode: new(int32(0o644)), Sources: []corev1.VolumeProjection{
		{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{ExpirationSeconds: new(int64(3607)), Path: "token"}},
		{ConfigMap: &corev1.ConfigMapProjection{LocalObjectReference: corev1.LocalObjectReference{Name: "kube-root-ca.crt"}, Items: []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}}}},
		{DownwardAPI: &corev1.DownwardAPIProjection{Items: []corev1.DownwardAPIVolumeFile{{Path: "namespace", FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: "metadata.namespace"}}}}},
	}}}
)

// statusFields returns the managed fields of a pod's status, with POD_IP in place of the address.
var statusFields = sync.OnceValue(func() []byte {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Generation: 1}, Spec: NewWorkload(0).template.Spec}
	pod.Status = RunningStatus(pod, NodeIP(0), "POD_IP", time.Unix(1, 0))
	return fieldsOf(pod, "status")
})

// Pod returns a running replica with the address PodIP(node, slot). The first 729 replicas have distinct names.
func (w *Workload) Pod(replica, node, slot int) *corev1.Pod {
	r := rand.New(rand.NewPCG(uint64(w.Index), uint64(replica)+1))
	pod := &corev1.Pod{ObjectMeta: w.podMeta(), Spec: w.template.Spec}
	const base = len(nameAlphabet)
	pod.Name = pod.GenerateName + randomString(r, nameAlphabet, 3) + string([]byte{nameAlphabet[replica/base%base], nameAlphabet[replica%base]})
	pod.UID, pod.CreationTimestamp = randomUID(r), metav1.NewTime(w.created.Add(time.Duration(r.IntN(24*3600))*time.Second))

	spec, volume := &pod.Spec, "kube-api-access-"+randomString(r, nameAlphabet, 5)
	spec.NodeName, spec.ServiceAccountName, spec.DeprecatedServiceAccount = NodeName(node), "default", "default"
	spec.Priority, spec.PreemptionPolicy, spec.EnableServiceLinks = new(int32(0)), new(corev1.PreemptLowerPriority), new(true)
	spec.Tolerations, spec.Volumes = tolerations, []corev1.Volume{{Name: volume, VolumeSource: tokenVolume}}
	spec.Containers = slices.Clone(spec.Containers)
	for i := range spec.Containers {
		spec.Containers[i].VolumeMounts = []corev1.VolumeMount{{Name: volume, ReadOnly: true, MountPath: "/var/run/secrets/kubernetes.io/serviceaccount"}}
	}

	started := pod.CreationTimestamp.Add(time.Duration(1+r.IntN(10)) * time.Second)
	pod.Status = RunningStatus(pod, NodeIP(node), PodIP(node, slot), started)
	pod.Status.QOSClass = corev1.PodQOSBurstable
	pod.Status.Conditions = append(pod.Status.Conditions, corev1.PodCondition{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, ObservedGeneration: 1, LastTransitionTime: pod.CreationTimestamp})
	pod.ManagedFields = []metav1.ManagedFieldsEntry{
		managedBy("controld", "v1", "", pod.CreationTimestamp, w.podFields),
		managedBy("noded", "v1", "status", metav1.NewTime(started), bytes.Replace(statusFields(), []byte("POD_IP"), []byte(pod.Status.PodIP), 1)),
	}
	return pod
}

// RunningStatus returns the status fields that a node reports for a pod that is ready.
func RunningStatus(pod *corev1.Pod, hostIP, podIP string, started time.Time) corev1.PodStatus {
	at := metav1.NewTime(started)
	s := corev1.PodStatus{Phase: corev1.PodRunning, ObservedGeneration: pod.Generation, StartTime: new(pod.CreationTimestamp),
		HostIP: hostIP, HostIPs: []corev1.HostIP{{IP: hostIP}}, PodIP: podIP, PodIPs: []corev1.PodIP{{IP: podIP}}}
	for _, kind := range []corev1.PodConditionType{corev1.PodReadyToStartContainers, corev1.PodInitialized, corev1.PodReady, corev1.ContainersReady} {
		s.Conditions = append(s.Conditions, corev1.PodCondition{Type: kind, Status: corev1.ConditionTrue, ObservedGeneration: pod.Generation, LastTransitionTime: at})
	}
	for _, c := range pod.Spec.Containers {
		repository, _, _ := strings.Cut(c.Image, ":")
		status := corev1.ContainerStatus{
			Name: c.Name, Ready: true, Started: new(true), State: corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: at}},
			Image: c.Image, ImageID: fmt.Sprintf("%s@sha256:%x", repository, sha256.Sum256([]byte(c.Image))),
			ContainerID:        fmt.Sprintf("containerd://%x", sha256.Sum256([]byte(string(pod.UID)+c.Name))),
			AllocatedResources: c.Resources.Requests, Resources: new(c.Resources),
		}
		for _, m := range c.VolumeMounts {
			status.VolumeMounts = append(status.VolumeMounts, corev1.VolumeMountStatus{Name: m.Name, MountPath: m.MountPath, ReadOnly: m.ReadOnly, RecursiveReadOnly: new(corev1.RecursiveReadOnlyDisabled)})
		}
		s.ContainerStatuses = append(s.ContainerStatuses, status)
	}
	return s
}

func randomString(r *rand.Rand, alphabet string, length int) string {
	b := make([]byte, length)
	for i := range b {
		b[i] = alphabet[r.IntN(len(alphabet))]
	}
	return string(b)
}

func randomUID(r *rand.Rand) types.UID {
	s := randomString(r, hexAlphabet, 31)
	return types.UID(s[:8] + "-" + s[8:12] + "-4" + s[12:15] + "-" + s[15:19] + "-" + s[19:])
}
