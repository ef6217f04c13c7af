package why

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/restorehold"
)

// explainRestoreHolds adds the holds of the pod that why is about, or of the pods that its waits name. They replace the
// waits that only name the scheduling gate.
func explainRestoreHolds(ctx context.Context, client kubernetes.Interface, why peer.Why, isPod bool) ([]peer.WhyWait, error) {
	if why.Namespace == "" || len(why.Waits) == 0 {
		return why.Waits, nil
	}
	namespace, err := client.CoreV1().Namespaces().Get(ctx, why.Namespace, metav1.GetOptions{})
	if err != nil {
		return why.Waits, nil //nolint:nilerr // The other waits are still true, and a gate among them names its cause.
	}
	holds := restorehold.Of(namespace)
	if len(holds) == 0 {
		return why.Waits, nil
	}
	pods, err := client.CoreV1().Pods(why.Namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list the pods that a restore holds: %w", err)
	}
	stopping := slices.DeleteFunc(slices.Clone(pods.Items), func(pod corev1.Pod) bool { return pod.Labels[restorehold.StoppingLabel] == "" })
	var waits []peer.WhyWait
	add := func(text, by string) {
		if wait := (peer.WhyWait{For: text, By: by}); !slices.Contains(waits, wait) {
			waits = append(waits, wait)
		}
	}
	for i := range pods.Items {
		pod := &pods.Items[i]
		isNamed := slices.ContainsFunc(why.Waits, func(w peer.WhyWait) bool { return strings.HasPrefix(w.For, "pod "+pod.Name+" ") })
		switch writes := restorehold.Writes(&pod.Spec); {
		case !isNamed && (!isPod || pod.Name != why.Name):
		case pod.Labels[restorehold.StoppingLabel] != "" && len(writes) > 0:
			add(restorehold.ExplainStopping(pod, writes[0].Volume), "its node")
		case restorehold.IsGated(pod):
			for _, hold := range holds {
				by := "its node"
				if hold.IsVersionHold() {
					by = "you"
				}
				for _, text := range hold.Explain(pod, stopping) {
					add(text, by)
				}
			}
		}
	}
	if len(waits) == 0 {
		return why.Waits, nil
	}
	return append(waits, slices.DeleteFunc(why.Waits, func(w peer.WhyWait) bool { return strings.Contains(w.For, restorehold.Gate) })...), nil
}
