package kubedns

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func cidr(of ...string) *networkingv1.ServiceCIDR {
	return &networkingv1.ServiceCIDR{ObjectMeta: metav1.ObjectMeta{Name: defaultCIDR}, Spec: networkingv1.ServiceCIDRSpec{CIDRs: of}}
}

func service(namespace, name, ip string) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, Spec: corev1.ServiceSpec{ClusterIP: ip, ClusterIPs: []string{ip}}}
}

func TestPlan(t *testing.T) {
	for what, c := range map[string]struct {
		cidr *networkingv1.ServiceCIDR
		have []*corev1.Service
		want string
	}{
		"a fresh cluster":             {cidr("10.96.0.0/16"), []*corev1.Service{service("default", "kubernetes", "10.96.0.1")}, "10.96.0.10"},
		"another network":             {cidr("172.20.0.0/20", "fd00::/112"), nil, "172.20.0.10"},
		"IPv6 first":                  {cidr("fd00::/112", "172.20.0.0/20"), nil, "fd00::a"},
		"a network that is too small": {cidr("10.96.0.0/29"), nil, ""},
		"it is there":                 {cidr("10.96.0.0/16"), []*corev1.Service{service("kube-system", "kube-dns", "10.96.0.99")}, ""},
		"another has the address":     {cidr("10.96.0.0/16"), []*corev1.Service{service("dns", "coredns", "10.96.0.10")}, ""},
	} {
		got := ""
		if s := plan(c.cidr, c.have); s != nil {
			got = s.Spec.ClusterIP
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", what, got, c.want)
		}
	}
}

func TestComesBackAndIsNotChanged(t *testing.T) {
	c := runtimetest.New(t, cidr("10.96.0.0/16"))
	c.Run(t, map[string]runtime.Builder{"kubedns": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q) }})
	services := c.CoreV1().Services(metav1.NamespaceSystem)
	there := func() string {
		_, err := services.Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		return ""
	}
	runtimetest.Eventually(t, there)
	c.Settle(t)
	s, err := services.Get(t.Context(), name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	s.Spec.Selector = map[string]string{"k8s-app": "coredns"} // an operator's
	if _, err := services.Update(t.Context(), s, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	before := c.Writes()
	c.Settle(t)
	if w := c.Writes() - before; w != 0 {
		t.Errorf("%d writes to a Service that an operator changed", w)
	}
	if err := services.Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, there)
}
