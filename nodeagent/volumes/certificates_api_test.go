package volumes

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

func TestCertificatesAPI_FallsBackToTheBetaVersion(t *testing.T) {
	const prefix = "/apis/certificates.k8s.io/v1beta1/"
	const bundle = `{"apiVersion": "certificates.k8s.io/v1beta1", "kind": "ClusterTrustBundle", "spec": {"trustBundle": "anchors"}}`
	const request = `{"apiVersion": "certificates.k8s.io/v1beta1", "kind": "PodCertificateRequest", "status": {"certificateChain": "chain"}}`
	mux := http.NewServeMux()
	for path, body := range map[string]string{
		"clustertrustbundles/site":                   bundle,
		"clustertrustbundles":                        `{"apiVersion": "certificates.k8s.io/v1beta1", "kind": "ClusterTrustBundleList", "items": [` + bundle + `]}`,
		"namespaces/shop/podcertificaterequests":     request,
		"namespaces/shop/podcertificaterequests/req": request,
	} {
		mux.HandleFunc(prefix+path, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, body)
		})
	}
	server := httptest.NewServer(mux)
	defer server.Close()
	api := certificatesAPI{kubernetes.NewForConfigOrDie(&rest.Config{Host: server.URL})}

	if got, err := api.getBundle(t.Context(), "site"); err != nil || got.Spec.TrustBundle != "anchors" {
		t.Errorf("got %v, %v, want the bundle", got, err)
	}
	if got, err := api.listBundles(t.Context(), metav1.ListOptions{}); err != nil || len(got.Items) != 1 {
		t.Errorf("got %v, %v, want one bundle", got, err)
	}
	if got, err := api.getRequest(t.Context(), "shop", "req"); err != nil || got.Status.CertificateChain != "chain" {
		t.Errorf("got %v, %v, want the request", got, err)
	}
	if _, err := api.createRequest(t.Context(), &certificatesv1.PodCertificateRequest{ObjectMeta: metav1.ObjectMeta{Namespace: "shop"}}); err != nil {
		t.Errorf("got %v, want a created request", err)
	}
}
