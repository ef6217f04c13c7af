package hostapi

import (
	"context"
	"net/http"
	"slices"
)

// A dry run has its own path, because a daemon that ignored an unknown field or header would make the change.
const dryRunPrefix = "/dry-run"

// The keys differ, so that the calls with which a handler validates a dry run are ordinary calls.
type (
	sendDryRunKey  struct{}
	serveDryRunKey struct{}
)

// WithDryRun returns a context in which every call other than a GET is only validated. Such a call fails with
// ErrUnsupported unless the daemon's row has DryRun set.
func WithDryRun(ctx context.Context) context.Context {
	return context.WithValue(ctx, sendDryRunKey{}, true)
}

// ServingDryRun returns the context that a handler gets for a dry run.
func ServingDryRun(ctx context.Context) context.Context {
	return context.WithValue(ctx, serveDryRunKey{}, true)
}

// IsDryRun reports whether a handler is serving a dry run, and must therefore return before its first change.
func IsDryRun(ctx context.Context) bool { return ctx.Value(serveDryRunKey{}) != nil }

// withDryRuns adds a handler for each row that has a dry run. Dry runs are served only on local sockets.
func withDryRuns(handlers []Handler) []Handler {
	all := slices.Clone(handlers)
	for _, h := range handlers {
		if !h.DryRun {
			continue
		}
		spec := h.Spec
		spec.Path, spec.Listener, spec.Timeline = dryRunPrefix+h.Path, h.Listener&LocalSockets, NotRecorded
		all = append(all, Handler{spec, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			h.ServeHTTP(w, r.WithContext(ServingDryRun(r.Context())))
		})})
	}
	return all
}
