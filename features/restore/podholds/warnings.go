package podholds

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/restorehold"
)

// heldPodWarnings has a warning for each version hold that keeps a pod from starting. It may last until the operator acts.
func heldPodWarnings(ctx context.Context, client kubernetes.Interface, namespaces []*corev1.Namespace) (warnings []health.Warning, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for _, namespace := range namespaces {
		holds := slices.DeleteFunc(restorehold.Of(namespace), func(h restorehold.Hold) bool { return !h.IsVersionHold() })
		if len(holds) == 0 {
			continue
		}
		pods, err := client.CoreV1().Pods(namespace.Name).List(ctx, metav1.ListOptions{LabelSelector: restorehold.Gate, ResourceVersion: "0"})
		if err != nil {
			return nil, err
		}
		for _, hold := range holds {
			i := slices.IndexFunc(pods.Items, func(pod corev1.Pod) bool { return restorehold.IsGated(&pod) && len(hold.Matches(&pod.Spec)) > 0 })
			if i >= 0 {
				warning := health.Newf(health.RestoreHeldPods, "", "namespace %s waits for %s", namespace.Name, health.Printable(hold.Explain(&pods.Items[i], nil)[0]))
				warnings = append(warnings, warning.WithSubject(namespace.Name+" "+hold.Key()))
			}
		}
	}
	return warnings, nil
}
