package why

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/peer"
)

// podEventWaits returns the newest warning of a scheduled pod that has no sandbox yet, because only Events say why a
// volume or the network cannot be set up. It returns nil if the API does not answer. The package remote hides the Event
// from a namespace's users, who may not be allowed to read it.
func podEventWaits(ctx context.Context, client kubernetes.Interface, namespace, name string) []peer.WhyWait {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	pod, err := client.CoreV1().Pods(namespace).Get(ctx, name, metav1.GetOptions{})
	if err != nil || !isWaitingForSandbox(pod) {
		return nil
	}
	events, err := client.CoreV1().Events(namespace).List(ctx, metav1.ListOptions{FieldSelector: "involvedObject.uid=" + string(pod.UID)})
	if err != nil {
		return nil
	}
	warnings := slices.DeleteFunc(events.Items, func(e corev1.Event) bool { return e.Type != corev1.EventTypeWarning || e.Reason == "FailedScheduling" })
	if len(warnings) == 0 {
		return nil
	}
	last := slices.MaxFunc(warnings, func(a, b corev1.Event) int { return a.LastTimestamp.Compare(b.LastTimestamp.Time) })
	// Users can write Events, and the text goes to an operator's terminal.
	words := strings.FieldsFunc(fmt.Sprintf("%.2000s", last.Reason+": "+last.Message), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return []peer.WhyWait{{For: "pod " + name + " to start: its last warning is " + strings.Join(words, " "), By: "node " + pod.Spec.NodeName}}
}

func isWaitingForSandbox(pod *corev1.Pod) bool {
	hasSandbox := slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReadyToStartContainers && c.Status == corev1.ConditionTrue
	})
	return pod.Spec.NodeName != "" && pod.Status.Phase == corev1.PodPending && pod.DeletionTimestamp == nil && !hasSandbox
}
