package elapsed

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// Save writes the record as Keep does.
func Save(r *Record, ctx context.Context, client kubernetes.Interface) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advanceToNow()
	return saveClockSpans(ctx, client, r.spans)
}

// Stored is the ConfigMap with the given text.
func Stored(text string) *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: Name, Namespace: metav1.NamespaceSystem}, Data: map[string]string{clockSpansConfigMapKey: text}}
}
