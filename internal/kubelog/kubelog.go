// Package kubelog makes what Kubernetes' libraries log fit for an operator: what they tell their developers, and what
// is routine among their errors, is for debugging.
package kubelog

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/go-logr/logr"
	"k8s.io/klog/v2"
)

// Redirect sends what Kubernetes' libraries log in this process to h. Information becomes debug, and so do the errors
// of routine; other warnings and errors stay what they are.
func Redirect(h slog.Handler) {
	filtered := logr.FromSlogHandler(handler{h})
	klog.SetLoggerWithOptions(filtered, klog.ContextualLogger(true), klog.WriteKlogBuffer(unstructuredWriter(filtered, slog.New(h))))
}

// RedirectToDefault calls Redirect with the default logger, once for the process. klog does not lock its logger, so the
// first call must precede every goroutine that uses gRPC or a Kubernetes library.
var RedirectToDefault = sync.OnceFunc(func() { Redirect(slog.Default().Handler()) })

// routine is in what the libraries log as errors and then mend by themselves, or what the going away of a client or the
// end of the process brings. They format errors into text, so there is no type to look for.
var routine = []string{
	"the object has been modified; please apply your changes to the latest version and try again", // another peer was first
	"storage is (re)initializing", // of a custom resource that has just been defined
	"use of closed network connection",
	"time to stop HTTP server",
	"Failed to shutdown server: context deadline exceeded", // a client kept its connection beyond the time that it has
	"Error proxying data",                                  // a client of exec, attach or a forwarded port left
	"context canceled",
	"etcdserver: no leader",                // each cache and watch of the API's storage; raft says what happened
	"cache is not ready",                   // after that
	"http: Handler timeout",                // what follows from "Timeout or abort while handling", which is said
	"Post-timeout activity",                // this too
	"failed to fetch openapi paths",        // by admission, of an API that has not started yet; it asks again
	"The manifest file is empty, ignoring", // of an option that nobody set
}

type handler struct{ slog.Handler }

func (h handler) Enabled(ctx context.Context, l slog.Level) bool {
	return h.Handler.Enabled(ctx, demote(l))
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	r.Level = demote(r.Level)
	if r.Level > slog.LevelDebug && isRoutine(r) {
		if r.Level = slog.LevelDebug; !h.Handler.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

func (h handler) WithAttrs(a []slog.Attr) slog.Handler { return handler{h.Handler.WithAttrs(a)} }
func (h handler) WithGroup(name string) slog.Handler   { return handler{h.Handler.WithGroup(name)} }

func demote(l slog.Level) slog.Level {
	if l < slog.LevelWarn {
		return min(l, slog.LevelDebug)
	}
	return l
}

func isRoutine(r slog.Record) bool {
	in := func(text string) bool {
		return slices.ContainsFunc(routine, func(s string) bool { return strings.Contains(text, s) })
	}
	found := in(r.Message)
	r.Attrs(func(a slog.Attr) bool {
		if err, ok := a.Value.Any().(error); ok {
			found = found || in(err.Error())
		}
		return !found
	})
	return found
}
