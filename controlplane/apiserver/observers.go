package apiserver

import (
	"context"
	"net/http"
	"time"

	"k8s.io/apiserver/pkg/admission"
	auditinternal "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/fairness"
)

// dryRunAnnotation marks the audit event of a dry run. A deletion has that option in its body, which is not audited.
const dryRunAnnotation = "tripod.dev/dry-run"

// installObservers connects Config.ObserveHeartbeat, Config.ObserveLatency and Config.ObserveAudit.
func installObservers(s *settings, front *genericapiserver.Config, delegates ...*genericapiserver.Config) {
	if s.ObserveHeartbeat != nil {
		front.Authentication.Authenticator = fairness.ObserveHeartbeats(front.Authentication.Authenticator, s.ObserveHeartbeat)
	}
	if s.ObserveLatency != nil {
		inside(front, func(next http.Handler) http.Handler {
			return withLatencyObserver(next, front.LongRunningFunc, s.ObserveLatency)
		})
	}
	if s.ObserveAudit != nil && front.AuditBackend != nil {
		front.AuditBackend = observedAuditBackend{front.AuditBackend, s.ObserveAudit}
		for _, c := range append(delegates, front) {
			c.AdmissionControl = admission.NewChainHandler(c.AdmissionControl, dryRunMarker{})
		}
	}
}

func withLatencyObserver(next http.Handler, longRunning request.LongRunningRequestCheck, observe func(seconds float64)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r)
		info, ok := request.RequestInfoFrom(r.Context())
		// The metrics API waits a second on purpose, to measure CPU rates.
		if !ok || !info.IsResourceRequest || info.APIGroup == "metrics.k8s.io" || longRunning(r, info) {
			return
		}
		if received, ok := request.ReceivedTimestampFrom(r.Context()); ok {
			observe(time.Since(received).Seconds())
		}
	})
}

type observedAuditBackend struct {
	audit.Backend
	observe func(*auditinternal.Event)
}

func (b observedAuditBackend) ProcessEvents(events ...*auditinternal.Event) bool {
	for _, event := range events {
		if event.Annotations[dryRunAnnotation] == "" {
			b.observe(event)
		}
	}
	return b.Backend.ProcessEvents(events...)
}

// dryRunMarker is an admission plugin that sets dryRunAnnotation and rejects nothing.
type dryRunMarker struct{}

func (dryRunMarker) Handles(operation admission.Operation) bool { return operation == admission.Delete }

func (dryRunMarker) Validate(ctx context.Context, a admission.Attributes, _ admission.ObjectInterfaces) error {
	if a.IsDryRun() {
		audit.AddAuditAnnotation(ctx, dryRunAnnotation, "true")
	}
	return nil
}
