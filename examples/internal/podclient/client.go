// Package podclient calls the Kubernetes API from a pod. It keeps client-go out of the examples' small images.
package podclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Client calls the API at URL with the credentials in a ServiceAccount directory.
type Client struct{ URL, ServiceAccountDir string }

// InCluster returns the Client of this pod.
func InCluster() Client {
	return Client{
		URL:               "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		ServiceAccountDir: "/var/run/secrets/kubernetes.io/serviceaccount",
	}
}

// Get decodes the object at a path into answer.
func (c Client) Get(ctx context.Context, path string, answer any) error {
	return c.call(ctx, http.MethodGet, path, "", answer)
}

// Patch applies a JSON merge patch to the object at a path.
func (c Client) Patch(ctx context.Context, path, patch string) error {
	return c.call(ctx, http.MethodPatch, path, patch, &struct{}{})
}

// call rereads the token and the CA bundle, because both rotate while the pod runs. It opens a new connection, because the
// previous peer may be down.
func (c Client) call(ctx context.Context, method, path, patch string, answer any) error {
	token, err := os.ReadFile(filepath.Join(c.ServiceAccountDir, "token"))
	if err != nil {
		return err
	}
	caBundle, err := os.ReadFile(filepath.Join(c.ServiceAccountDir, "ca.crt"))
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(caBundle)
	request, err := http.NewRequestWithContext(ctx, method, c.URL+path, strings.NewReader(patch))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+string(token))
	if patch != "" {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	client := http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: trusted}, DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(io.LimitReader(response.Body, 1024)) // the status is enough if the body is unreadable
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return json.NewDecoder(response.Body).Decode(answer)
}
