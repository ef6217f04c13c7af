package witness

import (
	"crypto/x509/pkix"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/fencing"
)

const (
	controlPlaneUser = "kube-apiserver-kubelet-client"
	maxRequestBytes  = 1024
)

// Handler serves the witness's routes. The server must verify client certificates against the cluster's CA.
func (w *Witness) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+fencing.RenewPath, w.serveRenewal)
	mux.HandleFunc("POST "+fencing.StatusPath, func(out http.ResponseWriter, r *http.Request) { w.serveControlPlane(out, r, false) })
	mux.HandleFunc("POST "+fencing.RevokePath, func(out http.ResponseWriter, r *http.Request) { w.serveControlPlane(out, r, true) })
	return http.MaxBytesHandler(mux, maxRequestBytes)
}

func (w *Witness) serveRenewal(out http.ResponseWriter, r *http.Request) {
	client := subject(r)
	node, isNode := strings.CutPrefix(client.CommonName, "system:node:")
	if !isNode || node == "" || !slices.Contains(client.Organization, "system:nodes") {
		http.Error(out, "only a node may renew a lease", http.StatusForbidden)
		return
	}
	var req fencing.RenewRequest
	if json.NewDecoder(r.Body).Decode(&req) != nil || req.Lease == "" {
		http.Error(out, "the request must be a JSON object with a lease", http.StatusBadRequest)
		return
	}
	respond(out, w.Renew(node, req))
}

func (w *Witness) serveControlPlane(out http.ResponseWriter, r *http.Request, revoke bool) {
	if subject(r).CommonName != controlPlaneUser {
		http.Error(out, "only the control plane may inspect or revoke a lease", http.StatusForbidden)
		return
	}
	var ref fencing.LeaseRef
	if json.NewDecoder(r.Body).Decode(&ref) != nil || ref.Node == "" || ref.Lease == "" {
		http.Error(out, "the request must be a JSON object with a node and a lease", http.StatusBadRequest)
		return
	}
	if revoke {
		if err := w.Revoke(ref); err != nil {
			http.Error(out, err.Error(), http.StatusInternalServerError)
			return
		}
	}
	respond(out, w.Status(ref))
}

func subject(r *http.Request) pkix.Name {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return pkix.Name{}
	}
	return r.TLS.VerifiedChains[0][0].Subject
}

func respond(out http.ResponseWriter, answer any) {
	out.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(out).Encode(answer) // A client that misses the answer asks again.
}
