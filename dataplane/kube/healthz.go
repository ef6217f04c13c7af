package kube

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// toBeDeletedTaint is the taint that the cluster autoscaler puts on a node before removing it.
const toBeDeletedTaint = "ToBeDeletedByClusterAutoscaler"

// Proxy provides the state that Healthz reports. *dataplane.Dataplane implements it.
type Proxy interface {
	Healthy() error
	Updated() time.Time
}

// Healthz serves load balancer health checks as kube-proxy does on port 10256 (KEP-3836). /livez fails while Service
// rules cannot be synced. /healthz also fails while the node is being deleted. node returns nil until the Node is
// known.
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
		eligible := n == nil || n.DeletionTimestamp == nil && !slices.ContainsFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == toBeDeletedTaint })
		answer(w, &eligible)
	})
	return mux
}
