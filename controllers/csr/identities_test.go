package csr

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/netip"
	"testing"

	authzv1 "k8s.io/api/authorization/v1"
	certv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/clock"
)

var testControlPlane = ControlPlane{
	ServiceCIDRs: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")},
	VIP:          netip.MustParseAddr("192.0.2.100"),
	Peers:        func() []Peer { return []Peer{{Name: "peer1", Address: netip.MustParseAddr("192.0.2.1")}} },
	SourceKey:    "source",
	APINames:     func() ([]string, error) { return []string{"192.0.2.50", "api.example.com"}, nil },
}

func withSourceAddress(address string) option {
	return func(c *certv1.CertificateSigningRequest, _ *x509.CertificateRequest) {
		if address != "" {
			c.Spec.Extra = map[string]certv1.ExtraValue{testControlPlane.SourceKey: {address}}
		}
	}
}

// approverDecision runs the approver once on a request and returns "approved", "denied" or "pending".
func approverDecision(t *testing.T, csr *certv1.CertificateSigningRequest, nodes ...*corev1.Node) string {
	t.Helper()
	client := fake.NewClientset(csr, &networkingv1.ServiceCIDR{ObjectMeta: metav1.ObjectMeta{Name: "more"}, Spec: networkingv1.ServiceCIDRSpec{CIDRs: []string{"10.97.0.0/16"}}})
	client.PrependReactor("create", "subjectaccessreviews", func(clienttesting.Action) (bool, apiruntime.Object, error) {
		return true, &authzv1.SubjectAccessReview{Status: authzv1.SubjectAccessReviewStatus{Allowed: true}}, nil
	})
	cached := informers.NewSharedInformerFactory(client, 0).Core().V1().Nodes()
	for _, n := range nodes {
		if err := client.Tracker().Add(n); err != nil {
			t.Fatal(err)
		}
		if err := cached.Informer().GetStore().Add(n); err != nil {
			t.Fatal(err)
		}
	}
	c := &controller{client: client, nodes: cached.Lister(), controlPlane: testControlPlane, clock: clock.RealClock{}, log: slog.New(slog.DiscardHandler)}
	req, err := parse(csr)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.approve(t.Context(), csr, req); err != nil {
		t.Fatal(err)
	}
	got, err := client.CertificatesV1().CertificateSigningRequests().Get(t.Context(), csr.Name, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	switch o := outcomeOf(got); {
	case o.approved:
		return "approved"
	case o.denied:
		return "denied"
	}
	return "pending"
}

func TestServingRequest_SANsListedInNodeStatus(t *testing.T) {
	ip := func(a string) corev1.NodeAddress { return corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: a} }
	host := func(a string) corev1.NodeAddress { return corev1.NodeAddress{Type: corev1.NodeHostName, Address: a} }
	up := node("up", corev1.ConditionTrue, ip("192.0.2.20"), host("up.example"), host("squatted"))
	down := node("down", corev1.ConditionUnknown, ip("192.0.2.30"))
	const own = "192.0.2.10"
	for _, c := range []struct{ node, name, address, source, want string }{
		{"n", "n", own, own, "approved"},
		{"n", "n", "192.0.2.11", own, "approved"}, // a second network
		{"kubernetes-3", "kubernetes-3", own, own, "approved"},
		{"squatted", "squatted", own, own, "approved"},
		{"n", "kubernetes", own, own, "denied"},
		{"kubernetes", "kubernetes", own, own, "denied"},
		{"n", "Kubernetes.Default.svc.cluster.local", own, own, "denied"},
		{"n", "webhook.shop.svc", own, own, "denied"},
		{"n", "*.default.svc", own, own, "denied"},
		{"n", "localhost", own, own, "denied"},
		{"n", "n", "127.0.0.1", own, "denied"},
		{"n", "n", "::1", own, "denied"},
		{"n", "n", "10.96.0.1", own, "denied"},
		{"n", "n", "::ffff:10.96.0.1", own, "denied"},
		{"n", "n", "10.97.0.1", own, "denied"},
		{"n", "n", "192.0.2.100", own, "denied"},

		{"n", "n", "192.0.2.1", own, "pending"},
		{"n", "n", "192.0.2.1", "", "pending"},
		{"n", "peer1", own, own, "pending"},
		{"n", "n", "192.0.2.1", "192.0.2.1", "approved"}, // the peer's host under another name
		{"peer1", "peer1", "192.0.2.1", "", "approved"},
		{"peer1", "peer1", own, own, "approved"}, // the peer's host has a new address

		{"n", "up", own, own, "pending"},
		{"n", "up.example", own, own, "pending"},
		{"n", "n", "192.0.2.20", "192.0.2.20", "pending"},
		{"n", "n", "192.0.2.30", own, "pending"},
		{"n", "n", "192.0.2.30", "192.0.2.30", "approved"}, // the address of a dead node was reassigned
	} {
		t.Run(fmt.Sprintf("%s asks for %s and %s from %s", c.node, c.name, c.address, c.source), func(t *testing.T) {
			csr := request(t, "r", user(nodePrefix+c.node, nodesGroup), subject(nodePrefix+c.node, nodesGroup), serving([]string{c.name}, c.address), withSourceAddress(c.source))
			if got := approverDecision(t, csr, up, down, node(c.node, corev1.ConditionTrue, ip(c.address), host(c.name))); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestJoinRequest_NodeUsesPeerName(t *testing.T) {
	for source, want := range map[string]string{"192.0.2.1": "approved", "192.0.2.10": "denied", "unknown": "denied", "192.0.2.100": "approved", "": "approved"} {
		if got := approverDecision(t, request(t, "r", subject(nodePrefix+"peer1", nodesGroup), withSourceAddress(source))); got != want {
			t.Errorf("from %q: got %s, want %s", source, got, want)
		}
	}
}
