package apiserver_test

import (
	"io"
	"net/http/httptrace"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
)

// Upstream's loopback certificate expires after three years, and the server then becomes unhealthy. The in-process
// transport opens no connection, so the certificate does not matter.
func TestLoopback_NeedsNoConnectionOrCertificate(t *testing.T) {
	conf := start(t).server.LoopbackConfig()
	ctx := httptrace.WithClientTrace(testContext(t), &httptrace.ClientTrace{GetConn: func(to string) { t.Errorf("got a connection to %s, want none", to) }})
	if _, err := client(t, conf).CoreV1().Namespaces().List(ctx, metav1.ListOptions{}); err != nil {
		t.Error(err)
	}
	// The transport alone grants no access.
	if _, err := client(t, rest.AnonymousClientConfig(conf)).CoreV1().Namespaces().List(ctx, metav1.ListOptions{}); !apierrors.IsUnauthorized(err) {
		t.Errorf("without the token: got %v, want Unauthorized", err)
	}
	other := rest.CopyConfig(conf)
	other.Impersonate.UserName = "stranger"
	if _, err := client(t, other).CoreV1().Namespaces().List(ctx, metav1.ListOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("as a user without a role: got %v, want Forbidden", err)
	}

	for _, path := range []string{"/livez", "/healthz"} {
		client, err := rest.HTTPClientFor(conf)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Get(conf.Host + path + "?verbose")
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || !strings.Contains(string(b), "[+]ping ok") || strings.Contains(string(b), "loopback") {
			t.Errorf("%s: got %s, %v; want a ping check and no loopback check", path, b, err)
		}
	}
}
