package hostdiagnostics

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
)

// The routes of NewHandler on a node's kubelet API and on a peer's API port.
const (
	NodePath = "/operations/diagnostics"
	PeerPath = "/tripod/v1/diagnostics"
)

// WarningsPath is the route on which a node lists its active health warnings.
const WarningsPath = "/operations/warnings"

// Response is the body that the handler returns.
type Response struct {
	Files []File `json:"files"`
}

// NewHandler returns a handler that calls Collect with the query parameter maxBytes. It runs one collection at a time,
// and must be reachable only by peers.
func NewHandler() http.Handler {
	running := make(chan struct{}, 1)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		maxBytes, err := strconv.Atoi(r.URL.Query().Get("maxBytes"))
		if err != nil || maxBytes <= 0 {
			http.Error(w, fmt.Sprintf("maxBytes must be a positive number; at most %d bytes are returned", MaxBytes), http.StatusBadRequest)
			return
		}
		select {
		case running <- struct{}{}:
		case <-r.Context().Done():
			return
		}
		files := Collect(r.Context(), maxBytes)
		<-running
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(Response{Files: files}) // Writing fails only if the client has disconnected.
	})
}
