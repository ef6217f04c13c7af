package status

import (
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestEffectiveServiceRange_FollowsTheDefaultServiceCIDR(t *testing.T) {
	const configured, restored = "10.96.0.0/16", "10.96.0.0/12"
	for name, want := range map[string]string{"kubernetes": restored, "extra": configured} {
		client := fake.NewClientset(&networkingv1.ServiceCIDR{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{restored}}})
		if got := effectiveServiceRange(t.Context(), client, configured); got != want {
			t.Errorf("with the ServiceCIDR %s: got %s, want %s", name, got, want)
		}
	}
}
