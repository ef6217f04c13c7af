// Command targets is an HTTP service discovery sidecar for Prometheus, which Debian builds without Kubernetes service
// discovery. It serves /peers and /nodes in the http_sd_configs format and queries the API for every request. While the
// API fails, Prometheus keeps its current targets.
package main

import (
	"encoding/json"
	"log"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/tripod-cluster/tripod/examples/internal/podclient"
)

func main() {
	a := apiClient{podclient.InCluster()}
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

type apiClient struct{ podclient.Client }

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
	if err := a.Get(r.Context(), path, s); err != nil {
		log.Printf("cannot get %s from the API: %v", path, err)
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(append([]targetGroup{}, s.groups()...)) // an error means that the client has disconnected
}
