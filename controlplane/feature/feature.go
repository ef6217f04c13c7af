// Package feature defines what a feature of controld provides to the daemon, and what all features share. It does not
// import the API server, so that the tests of most features build quickly.
package feature

import (
	"context"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Feature is one entry in controld's list of features. All fields are optional.
type Feature struct {
	// Tasks run concurrently with those of all other features, on every peer.
	Tasks []Task
	// LeaderTasks run during each leadership term, except in a restore drill.
	LeaderTasks []LeaderTask
	// Routes are served on the admin socket or the API port, as their rows say.
	Routes     []hostapi.Handler
	Operations Operations
	Metrics    []prometheus.Collector
	// NodeSettings adds to the settings that the node feed sends.
	NodeSettings func(context.Context, *nodefeed.Settings) error

	// Warnings is called for each status. It must not use the network.
	Warnings func() []health.Warning
	// HostWarnings is like Warnings, for problems that only this peer can see. The other peers fetch them.
	HostWarnings func() []health.Warning
	// Status sets the feature's fields of each status. It must be cheap.
	Status func(*peer.Status)
	// Details sets the fields that are costly to compute, and returns their warnings.
	Details Check
	// Check follows all Details, and runs only while this peer serves.
	Check Check

	// APIRoutes returns routes for the API port whose requests must end with the given context.
	APIRoutes func(context.Context) []hostapi.Handler
	// ConnectAPI is called before Peer.API publishes the server, and APIPublished afterwards. The server does not run yet.
	ConnectAPI, APIPublished func(context.Context, APIServer) error
	// APIReady receives the result of each readiness check of the API server.
	APIReady func(bool)
}

// Operations has the source of each kind of operation that a feature performs.
type Operations = map[operation.Kind]operations.Source

// Check completes a status and returns warnings. It runs every few minutes, and for each `controld status`.
type Check func(context.Context, *peer.Status) []health.Warning

// AddProblems adds the warnings that are problems to s.Problems, and returns all warnings.
func AddProblems(s *peer.Status, warnings []health.Warning) []health.Warning {
	s.Problems = append(s.Problems, health.Messages(health.Problems(warnings))...)
	return warnings
}

// Unchecked returns the warning for a check that got an error or no answer, which proves neither health nor an outage.
// subject completes "cannot check". host is the host that did not answer, or "".
func Unchecked(host, subject string, err error) health.Warning {
	return health.Newf(health.StatusIncomplete, host, "cannot check %s: %v", subject, err).WithSubject(subject)
}

// WarningsByNode returns a warning for each message. If a message starts with "node NAME", that node is its host.
func WarningsByNode(code health.Code, messages []string) []health.Warning {
	warnings := health.FromMessages(code, "", messages...)
	for i, w := range warnings {
		if rest, found := strings.CutPrefix(w.Message, "node "); found {
			name, _, _ := strings.Cut(rest, " ")
			warnings[i].Host = strings.TrimSuffix(name, ":")
		}
	}
	return warnings
}
