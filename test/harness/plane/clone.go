package plane

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/uuid"
)

// clonedAnnotation marks a pod that was stored with the phase Running.
const clonedAnnotation = "bench.example/cloned"

// Cloner runs a pod on the swarm's first node and returns a function that writes copies of it directly to the store
// through the etcd API. The copies differ in the same fields as real replicas. Peers and nodes treat them like any
// other pod, and they cost a fifth as much to create.
func (s *Swarm) Cloner(t testing.TB) func(ctx context.Context, namespace, name, node string) error {
	t.Helper()
	pods, model := s.plane.Client(t).CoreV1().Pods("default"), Pod("model")
	model.Spec.NodeName = NodeName(0)
	_, err := pods.Create(t.Context(), model, metav1.CreateOptions{})
	must(t, err)
	Await(t, "a pod to copy", func(ctx context.Context) error {
		if model, err = pods.Get(ctx, "model", metav1.GetOptions{}); err == nil && model.Status.Phase != corev1.PodRunning {
			err = fmt.Errorf("it is %s", model.Status.Phase)
		}
		return err
	})
	s.Running.Add(-1)
	store := s.plane.Etcd(t, 0)
	return func(ctx context.Context, namespace, name, node string) error {
		pod := model.DeepCopy()
		pod.Namespace, pod.Name, pod.UID, pod.ResourceVersion, pod.Spec.NodeName = namespace, name, uuid.NewUUID(), "", node
		pod.Annotations, pod.CreationTimestamp = map[string]string{clonedAnnotation: ""}, metav1.Now()
		token := "kube-api-access-" + rand.String(5)
		pod.Spec.Volumes[0].Name, pod.Spec.Containers[0].VolumeMounts[0].Name = token, token
		status := &pod.Status
		status.PodIP = fmt.Sprintf("10.%d.%d.%d", 128+rand.Intn(128), rand.Intn(256), rand.Intn(256))
		status.PodIPs[0].IP, status.StartTime = status.PodIP, &pod.CreationTimestamp
		status.ContainerStatuses[0].ContainerID = "containerd://" + rand.String(64)
		for i := range status.Conditions {
			status.Conditions[i].LastTransitionTime = pod.CreationTimestamp
		}
		value, err := encodeProtobuf("v1", "Pod", pod)
		if err == nil {
			_, err = store.Put(ctx, strings.Join([]string{"/registry/pods", namespace, name}, "/"), string(value))
		}
		return err
	}
}
