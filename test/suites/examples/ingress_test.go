//go:build cluster

package examples

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/cert"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// ingressManifest has no ingressClassName, so the default IngressClass applies.
const ingressManifest = `
apiVersion: v1
kind: Secret
metadata: {name: hello-tls}
type: kubernetes.io/tls
stringData: {tls.crt: %q, tls.key: %q}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: hello}
spec:
  tls:
  - {hosts: [hello.example], secretName: hello-tls}
  rules:
  - host: hello.example
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: hello, port: {name: http}}}}
`

func (s exampleCluster) checkIngressResponds(t *testing.T) {
	chain, key, err := cert.GenerateSelfSignedCertKey("hello.example", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	s.apply(t, "default", "ingress/hello secret/hello-tls", fmt.Sprintf(ingressManifest, chain, key))
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(chain)
	testbed.Eventually(t, time.Minute, "the page, at the address that the Ingress shows", func() error {
		address, err := s.TryKubectl("-n", "default", "get", "ingress", "hello", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")
		if err != nil || address == "" {
			return fmt.Errorf("it shows no address: %v", err)
		}
		client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: trusted}, DisableKeepAlives: true,
			DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
				return s.Fleet.Dial(ctx, network, net.JoinHostPort(address, "443"))
			},
		}}
		answer, err := client.Get("https://hello.example/")
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		page, err := io.ReadAll(answer.Body)
		if !strings.Contains(string(page), "Tripod serves this page") {
			return fmt.Errorf("%s answers %s: %q", address, answer.Status, page)
		}
		return err
	})
	address := s.Kubectl(t, "-n", "default", "get", "ingress", "hello", "-o", "jsonpath={.status.loadBalancer.ingress[0].ip}")
	s.checkNotServedInClear(t, address)

	t.Log("A new controller also restricts an Ingress that the admission policy has not seen.")
	s.Host(1).Run(t, "kubectl get mutatingadmissionpolicybinding tripod-ingress-tls-only -o yaml >/root/binding.yaml; kubectl delete -f /root/binding.yaml")
	s.Host(1).Await(t, "kubectl annotate ingress hello "+entryPoints+"- -o yaml >/root/ingress.yaml; ! grep "+entryPoints+" /root/ingress.yaml")
	s.Host(1).Run(t, "kubectl -n tripod-ingress rollout restart deployment/ingress; kubectl -n tripod-ingress rollout status deployment/ingress --timeout=4m")
	s.Host(1).Run(t, "kubectl get ingress hello -o yaml", entryPoints+": websecure")
	s.checkNotServedInClear(t, address)
	s.Host(1).Run(t, "sed -i /resourceVersion:/d /root/binding.yaml; kubectl create --field-manager tripod-applications/tripod-ingress -f /root/binding.yaml")
}

const entryPoints = "traefik.ingress.kubernetes.io/router.entrypoints"

func (s exampleCluster) checkNotServedInClear(t *testing.T, address string) {
	testbed.Eventually(t, time.Minute, "port 80 does not know the Ingress with tls", func() error {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+net.JoinHostPort(address, "80"), nil)
		if err != nil {
			return err
		}
		request.Host = "hello.example"
		answer, err := s.HTTPClient(10 * time.Second).Do(request)
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode != http.StatusNotFound {
			t.Fatalf("port 80 answers %s, want 404", answer.Status)
		}
		return nil
	})
}
