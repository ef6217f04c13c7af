package certs

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// Upstream publishes each CA until it expires, so a leaked key of a retired CA could impersonate any user to aggregated
// API servers for ten years.
func TestPruneRetiredCAs_KeepsTrustedCAs(t *testing.T) {
	now := time.Now()
	first, err := pki.FirstGeneration(now)
	if err != nil {
		t.Fatal(err)
	}
	next, err := pki.NextGeneration([]pki.Generation{first}, now)
	if err != nil {
		t.Fatal(err)
	}
	both := func(a, b pki.Pair) string { return string(a.Cert) + string(b.Cert) }
	published := map[string]string{
		"client-ca-file":               both(first.Bundle.CA, next.Bundle.CA),
		"requestheader-client-ca-file": both(first.Bundle.FrontProxyCA, next.Bundle.FrontProxyCA),
		"requestheader-allowed-names":  `["front-proxy-client"]`,
	}
	client := fake.NewClientset(&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: extensionAuthConfigMap, Namespace: metav1.NamespaceSystem}, Data: published})
	dir := pki.Dir(t.TempDir())
	for _, c := range []struct {
		trusted            []pki.Generation
		clients, frontends string
	}{
		{[]pki.Generation{next, first}, published["client-ca-file"], published["requestheader-client-ca-file"]},
		{[]pki.Generation{next}, string(next.Bundle.CA.Cert), string(next.Bundle.FrontProxyCA.Cert)},
	} {
		if _, err := dir.Adopt(c.trusted, now); err != nil {
			t.Fatal(err)
		}
		if err := pruneRetiredCAs(t.Context(), client, dir); err != nil {
			t.Fatal(err)
		}
		m, err := client.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(t.Context(), extensionAuthConfigMap, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if m.Data["client-ca-file"] != c.clients || m.Data["requestheader-client-ca-file"] != c.frontends || m.Data["requestheader-allowed-names"] == "" {
			t.Errorf("with %d trusted generations: got %v, want only their CAs", len(c.trusted), m.Data)
		}
	}
}
