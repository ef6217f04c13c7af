package kube

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// leavingTaint is what the cluster autoscaler gives a node that it is about to remove.
const leavingTaint = "ToBeDeletedByClusterAutoscaler"

// Proxy is what Healthz reports on; *dataplane.Dataplane is one.
type Proxy interface {
	Healthy() error
	Updated() time.Time
}

// Healthz answers load balancers as kube-proxy does on port 10256 (KEP-3836). /livez fails while service rules are stuck;
// /healthz also while the node is on its way out. node gives nil while the Node is not known.
func Healthz(p Proxy, node func() *corev1.Node) http.Handler {
	answer := func(w http.ResponseWriter, eligible *bool) {
		healthy := p.Healthy() == nil
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if !healthy || !deref(eligible, true) {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(struct {
			LastUpdated  time.Time `json:"lastUpdated"`
			CurrentTime  time.Time `json:"currentTime"`
			NodeEligible *bool     `json:"nodeEligible,omitempty"`
			Healthy      bool      `json:"healthy"`
		}{p.Updated(), time.Now(), eligible, healthy})
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/livez", func(w http.ResponseWriter, _ *http.Request) { answer(w, nil) })
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) {
		n := node()
		eligible := n == nil || n.DeletionTimestamp == nil && !slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == leavingTaint })
		answer(w, &eligible)
	})
	return mux
}
