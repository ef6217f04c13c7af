package cis

import (
	"context"
	"fmt"
	"regexp"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/workqueue"
)

// The levels of the Pod Security Standards.
const (
	levelPrivileged = "privileged"
	levelBaseline   = "baseline"
	levelRestricted = "restricted"
)

const enforceLabel = "pod-security.kubernetes.io/enforce"

var podSecurityRefusal = regexp.MustCompile(`violates PodSecurity "(baseline|restricted):`)

// podAdmission is a namespace's response to the dry run of a privileged pod.
type podAdmission struct {
	Namespace string `json:"namespace"`
	// Level is the enforced Pod Security level. It is empty if the request failed for another reason, which is in Error.
	Level string `json:"level,omitempty"`
	Error string `json:"error,omitempty"`
	// Exempt is set for kube-system, and for a namespace whose label explicitly allows privileged pods.
	Exempt bool `json:"exempt,omitempty"`
}

// probePodAdmission measures the Pod Security level of each namespace. Labels alone would not show it, because the
// default level and the exemptions are part of each peer's admission configuration.
func probePodAdmission(ctx context.Context, client kubernetes.Interface) ([]podAdmission, error) {
	namespaces, err := client.CoreV1().Namespaces().List(ctx, metav1.ListOptions{FieldSelector: "status.phase=Active"})
	if err != nil {
		return nil, fmt.Errorf("list the namespaces: %w", err)
	}
	results := make([]podAdmission, len(namespaces.Items))
	workqueue.ParallelizeUntil(ctx, 8, len(results), func(n int) {
		ns := &namespaces.Items[n]
		result := podAdmission{Namespace: ns.Name, Exempt: ns.Name == metav1.NamespaceSystem || ns.Labels[enforceLabel] == levelPrivileged}
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "cis-audit-probe"}, Spec: corev1.PodSpec{Containers: []corev1.Container{{
			Name: "probe", Image: "tripod.local/pause:1", SecurityContext: &corev1.SecurityContext{Privileged: new(true)},
		}}}}
		if _, err := client.CoreV1().Pods(ns.Name).Create(ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); err == nil {
			result.Level = levelPrivileged
		} else if match := podSecurityRefusal.FindStringSubmatch(err.Error()); match != nil {
			result.Level = match[1]
		} else {
			result.Error = fmt.Sprintf("%.300s", err)
		}
		results[n] = result
	})
	return results, ctx.Err()
}
