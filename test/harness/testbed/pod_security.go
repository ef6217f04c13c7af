package testbed

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ExemptNamespace lets a namespace run privileged pods, and waits until the API admits one.
func (b *Testbed) ExemptNamespace(t testing.TB, name string) {
	t.Helper()
	pods := b.Client(t).CoreV1().Pods(name)
	probe := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "exempt"}, Spec: corev1.PodSpec{HostPID: true, Containers: []corev1.Container{{Name: "c", Image: "none"}}}}
	Await(t, "namespace "+name+" admits privileged pods", func() error {
		if _, err := b.TryKubectl("label", "--overwrite", "namespace", name, "pod-security.kubernetes.io/enforce=privileged"); err != nil {
			return err
		}
		_, err := pods.Create(t.Context(), probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		return err
	})
}
