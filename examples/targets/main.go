// Command targets is an HTTP service discovery sidecar for Prometheus, which Debian builds without Kubernetes service
// discovery. It serves /peers and /nodes in the http_sd_configs format and queries the API for every request. While the
// API fails, Prometheus keeps its current targets.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

func main() {
	a := apiClient{
		url:               "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		serviceAccountDir: "/var/run/secrets/kubernetes.io/serviceaccount",
	}
	server := http.Server{Addr: "127.0.0.1:9091", Handler: a.handler(), ReadHeaderTimeout: 10 * time.Second}
	log.Fatal(server.ListenAndServe())
}

// targetGroup is a set of targets with the same labels.
type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels,omitempty"`
}

// targetSource is an API response that can be converted to targets.
type targetSource interface{ groups() []targetGroup }

type endpointSlice struct {
	Endpoints []struct{ Addresses []string }
	Ports     []struct{ Port int }
}

func (s *endpointSlice) groups() (all []targetGroup) {
	for _, e := range s.Endpoints {
		for _, address := range e.Addresses {
			for _, p := range s.Ports {
				all = append(all, targetGroup{Targets: []string{net.JoinHostPort(address, strconv.Itoa(p.Port))}})
			}
		}
	}
	return all
}

type nodeList struct {
	Items []struct {
		Metadata struct{ Name string }
		Status   struct {
			Addresses       []struct{ Type, Address string }
			DaemonEndpoints struct{ KubeletEndpoint struct{ Port int } }
		}
	}
}

// groups returns one target per node, at its first InternalIP.
func (l *nodeList) groups() (all []targetGroup) {
	for _, n := range l.Items {
		for _, a := range n.Status.Addresses {
			if a.Type == "InternalIP" {
				target := net.JoinHostPort(a.Address, strconv.Itoa(n.Status.DaemonEndpoints.KubeletEndpoint.Port))
				all = append(all, targetGroup{Targets: []string{target}, Labels: map[string]string{"node": n.Metadata.Name}})
				break
			}
		}
	}
	return all
}

// apiClient calls the Kubernetes API with the credentials in a ServiceAccount directory.
type apiClient struct{ url, serviceAccountDir string }

func (a apiClient) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /peers", func(w http.ResponseWriter, r *http.Request) {
		a.serveTargets(w, r, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes", &endpointSlice{})
	})
	mux.HandleFunc("GET /nodes", func(w http.ResponseWriter, r *http.Request) {
		a.serveTargets(w, r, "/api/v1/nodes?resourceVersion=0", &nodeList{})
	})
	return mux
}

func (a apiClient) serveTargets(w http.ResponseWriter, r *http.Request, path string, s targetSource) {
	if err := a.get(r.Context(), path, s); err != nil {
		log.Printf("cannot get %s from the API: %v", path, err)
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(append([]targetGroup{}, s.groups()...)) // an error means that the client has disconnected
}

// get decodes an API response. It rereads the token and the CA bundle, because both rotate while the pod runs. It opens
// a new connection, because the previous peer may be down.
func (a apiClient) get(ctx context.Context, path string, answer any) error {
	token, err := os.ReadFile(filepath.Join(a.serviceAccountDir, "token"))
	if err != nil {
		return err
	}
	caBundle, err := os.ReadFile(filepath.Join(a.serviceAccountDir, "ca.crt"))
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(caBundle)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, a.url+path, nil)
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+string(token))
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
