// Command targets tells the Prometheus in its pod where the peers and the nodes are: Debian builds Prometheus without
// discovery by Kubernetes. It answers /peers and /nodes as http_sd_configs wants it, and asks the API each time. While
// that fails, Prometheus keeps the targets that it has.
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
	a := api{
		url:     "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		account: "/var/run/secrets/kubernetes.io/serviceaccount",
	}
	server := http.Server{Addr: "127.0.0.1:9091", Handler: a.handler(), ReadHeaderTimeout: 10 * time.Second}
	log.Fatal(server.ListenAndServe())
}

// group is targets with the same labels.
type group struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels,omitempty"`
}

// source is an answer of the API.
type source interface{ groups() []group }

type endpointSlice struct {
	Endpoints []struct{ Addresses []string }
	Ports     []struct{ Port int }
}

func (s *endpointSlice) groups() (all []group) {
	for _, e := range s.Endpoints {
		for _, address := range e.Addresses {
			for _, p := range s.Ports {
				all = append(all, group{Targets: []string{net.JoinHostPort(address, strconv.Itoa(p.Port))}})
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

// groups has each node once, at the address of its first family.
func (l *nodeList) groups() (all []group) {
	for _, n := range l.Items {
		for _, a := range n.Status.Addresses {
			if a.Type == "InternalIP" {
				target := net.JoinHostPort(a.Address, strconv.Itoa(n.Status.DaemonEndpoints.KubeletEndpoint.Port))
				all = append(all, group{Targets: []string{target}, Labels: map[string]string{"node": n.Metadata.Name}})
				break
			}
		}
	}
	return all
}

// api is Kubernetes', with the directory of a ServiceAccount.
type api struct{ url, account string }

func (a api) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /peers", func(w http.ResponseWriter, r *http.Request) {
		a.tell(w, r, "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes", &endpointSlice{})
	})
	mux.HandleFunc("GET /nodes", func(w http.ResponseWriter, r *http.Request) {
		a.tell(w, r, "/api/v1/nodes?resourceVersion=0", &nodeList{})
	})
	return mux
}

func (a api) tell(w http.ResponseWriter, r *http.Request, path string, s source) {
	if err := a.get(r.Context(), path, s); err != nil {
		log.Printf("ask the API for %s: %v", path, err)
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(append([]group{}, s.groups()...)) // who has gone needs no answer
}

// get reads token and authorities anew, since both are replaced under a running pod, and connects anew, since the peer
// of the last time may be dead.
func (a api) get(ctx context.Context, path string, answer any) error {
	token, err := os.ReadFile(filepath.Join(a.account, "token"))
	if err != nil {
		return err
	}
	authorities, err := os.ReadFile(filepath.Join(a.account, "ca.crt"))
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authorities)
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
		why, _ := io.ReadAll(io.LimitReader(response.Body, 1024)) // the status says enough without
		return fmt.Errorf("%s: %s", response.Status, why)
	}
	return json.NewDecoder(response.Body).Decode(answer)
}
