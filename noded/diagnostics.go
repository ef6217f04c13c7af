package noded

import (
	"encoding/json"
	"net/http"

	"github.com/tripod-cluster/tripod/internal/diagnostics/hostdiagnostics"
)

// registerDiagnostics adds the routes that peers read for the support bundle and the report.
func (d *daemon) registerDiagnostics(handlers map[string]http.Handler) {
	handlers["GET "+hostdiagnostics.NodePath] = hostdiagnostics.NewHandler()
	handlers["GET "+hostdiagnostics.WarningsPath] = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(d.health.Active()) // Writing fails only if the client has disconnected.
	})
}
