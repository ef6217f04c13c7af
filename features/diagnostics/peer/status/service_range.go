package status

import (
	"context"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// effectiveServiceRange returns the range from which Services get their addresses. It differs from the configured one
// after the restore of another cluster's snapshot, because the API server keeps an existing default ServiceCIDR.
func effectiveServiceRange(ctx context.Context, client kubernetes.Interface, configured string) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	stored, err := client.NetworkingV1().ServiceCIDRs().Get(ctx, "kubernetes", metav1.GetOptions{ResourceVersion: "0"})
	if err != nil {
		return configured
	}
	return strings.Join(stored.Spec.CIDRs, ",")
}
