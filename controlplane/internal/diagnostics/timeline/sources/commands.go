package sources

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/felixge/httpsnoop"

	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/timeline"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/auth/admincredential"
	"github.com/tripod-cluster/tripod/supply"
)

// commandDescriptions says what the requests on the admin socket do. Any other request is shown with its route.
var commandDescriptions = map[string]string{
	"POST /v1/token":                        "Created a join token",
	"POST /v1/preshared-tokens":             "Registered a pre-shared join token",
	"POST /v1/default-address-pool":         "Set up the default address pool",
	"POST /v1/peers/remove":                 "Removed a peer",
	"POST /v1/step-down":                    "Transferred the leadership",
	"POST /v1/snapshots":                    "Saved a snapshot",
	"POST /v1/agree":                        "Asked the peers to accept a restore",
	"POST /v1/follow":                       "Chose the cluster to follow after a split brain",
	"POST /v1/recovery-key":                 "Set the recovery key",
	"POST /v1/encryption/rotate":            "Requested a rotation of the encryption key",
	"POST /v1/certificates/rotate":          "Started a CA rotation",
	"POST /v1/certificates/retire":          "Retired the old CAs",
	"POST /v1/certificates/csr":             "Created a CSR for the site CA",
	"DELETE /v1/certificates/csr":           "Cancelled the CSR for the site CA",
	"POST /v1/certificates/import":          "Imported a certificate from the site CA",
	"POST /v1/certificates/names":           "Changed the names in the API certificate",
	"POST /v1/networks":                     "Added an IP family",
	"POST /v1/networks/expand":              "Expanded the pod network",
	"POST /v1/security":                     "Set the security settings",
	"POST /v1/upgrade":                      "Started the preflight check of an upgrade",
	"POST " + admincredential.RevokePath:    "Revoked admin certificates",
	"POST " + peer.FencingPath:              "Set the fencing settings",
	"POST " + peer.FenceNodePath:            "Requested the fencing of a node",
	"POST " + peer.PowerPath:                "Requested a power action for a node",
	"POST " + peer.ReaddressPath:            "Requested an address change",
	"DELETE " + peer.ReaddressPath:          "Cancelled an address change",
	"POST " + supply.Path + "add":           "Added files to the supply",
	"POST " + supply.Path + "add-to-suites": "Added packages to the supply",
	"POST " + supply.Path + "remove":        "Removed files from the supply",
}

// RecordCommands records the successful requests to next, except reads, dry runs and those whose path has an ignored
// prefix.
func RecordCommands(recorder *timeline.Recorder, peerName string, next http.Handler, ignored ...string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
		if isRead || slices.ContainsFunc(ignored, func(prefix string) bool { return strings.HasPrefix(r.URL.Path, prefix) }) {
			next.ServeHTTP(w, r)
			return
		}
		r, dryRun := peekDryRun(r)
		if httpsnoop.CaptureMetrics(next, w, r).Code/100 != 2 || dryRun {
			return
		}
		route := r.Method + " " + r.URL.Path
		message, ok := commandDescriptions[route]
		if !ok {
			message = "Requested " + route
		}
		recorder.Record(timeline.KindCommand, "peer "+peerName, message)
	})
}

// peekDryRun reads the field dryRun of a small JSON body. It returns a copy of the request with the whole body.
func peekDryRun(r *http.Request) (*http.Request, bool) {
	body := bufio.NewReaderSize(r.Body, 64<<10)
	start, _ := body.Peek(body.Size()) // The handler reports an incomplete body.
	var options struct{ DryRun bool }
	err := json.Unmarshal(start, &options)
	r = r.WithContext(r.Context())
	r.Body = io.NopCloser(body)
	return r, err == nil && options.DryRun
}
