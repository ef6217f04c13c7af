package podholds

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/restorehold"
)

// stopMargin is how long after its deletion time a node may take to report that a pod has stopped.
const stopMargin = 30 * time.Second

// heldPodWarnings has a warning for each wait that may last until the operator acts.
func heldPodWarnings(ctx context.Context, client kubernetes.Interface, namespaces []*corev1.Namespace) (warnings []health.Warning, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for _, namespace := range namespaces {
		for _, hold := range restorehold.Of(namespace) {
			label := restorehold.StoppingLabel
			if hold.IsVersionHold() {
				label = restorehold.Gate
			}
			pods, err := client.CoreV1().Pods(namespace.Name).List(ctx, metav1.ListOptions{LabelSelector: label, ResourceVersion: "0"})
			if err != nil {
				return nil, err
			}
			if wait := lastingWait(hold, pods.Items); wait != "" {
				warning := health.Newf(health.RestoreHeldPods, "", "namespace %s waits for %s", namespace.Name, health.Printable(wait))
				warnings = append(warnings, warning.WithSubject(namespace.Name+" "+hold.Key()))
			}
		}
	}
	return warnings, nil
}

// lastingWait explains the first pod that a version hold keeps from starting, or the first writer that should have
// stopped by now. It returns "" if there is none.
func lastingWait(hold restorehold.Hold, pods []corev1.Pod) string {
	for i := range pods {
		pod := &pods[i]
		switch writes := hold.Matches(&pod.Spec); {
		case len(writes) == 0:
		case hold.IsVersionHold() && restorehold.IsGated(pod):
			return hold.Explain(pod, nil)[0]
		case !hold.IsVersionHold() && pod.DeletionTimestamp != nil && time.Since(pod.DeletionTimestamp.Time) > stopMargin:
			return restorehold.ExplainStopping(pod, writes[0].Volume)
		}
	}
	return ""
}
