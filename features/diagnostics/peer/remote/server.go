// Package remote answers `kubectl tripod` on the API port.
package remote

import (
	"context"
	"errors"
	"net/http"
	"sync"

	"golang.org/x/time/rate"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/diagnostics/inspectapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Server offers the read-only views of the admin socket to API users.
type Server struct {
	Client func() (kubernetes.Interface, error)
	Status func(context.Context) peer.Status
	Why    func(context.Context, peer.WhyQuery) (peer.Why, error)
	// DeletedPod explains a pod that does not exist, with only what its namespace's members may see. Its errors have a status.
	DeletedPod func(context.Context, peer.WhyQuery) (peer.Why, error)
	Whatif     func(context.Context, report.Query) (report.Report, error)
	Warnings   func(context.Context, hostapi.None) (report.Warnings, error)
	Report     func(context.Context) ([]byte, error)
	// Redactor returns a redactor that knows all secret values, or an error.
	Redactor func(context.Context) (*redact.Redactor, error)
}

// Feature serves the routes. Each has its own limit, so that namespace users cannot block the cluster's viewers.
func (s Server) Feature() feature.Feature {
	return feature.Feature{Routes: []hostapi.Handler{
		hostapi.Handle(inspectapi.StatusRoute, limit(4, s.status)),
		hostapi.Handle(inspectapi.WhyRoute, limit(4, s.why)),
		hostapi.Handle(inspectapi.WhatifRoute, limit(2, s.Whatif)),
		hostapi.Handle(inspectapi.WarningsRoute, limit(4, s.Warnings)),
		hostapi.Handle(inspectapi.ReportRoute, limit(1, s.report)),
		hostapi.Handle(inspectapi.NamespacedWhyRoute, s.requireObjectAccess(limitPerNamespace(limit(4, s.filteredWhy)))),
	}}
}

func (s Server) report(ctx context.Context, _ hostapi.None) (inspectapi.Report, error) {
	page, err := s.Report(ctx)
	return inspectapi.Report{HTML: page}, err
}

// limit allows n calls at a time, and starts n per second, because explaining a pod holds the scheduler's lock. It
// refuses further calls, which would occupy seats of priority and fairness while they wait.
func limit[Request, Response any](n int, serve func(context.Context, Request) (Response, error)) func(context.Context, Request) (Response, error) {
	slots, starts := make(chan struct{}, n), rate.NewLimiter(rate.Limit(n), n)
	return func(ctx context.Context, q Request) (response Response, err error) {
		select {
		case slots <- struct{}{}:
			defer func() { <-slots }()
		default:
			return response, hostapi.WithStatus(http.StatusTooManyRequests, errors.New("the peer is busy with other requests of this kind: try again shortly"))
		}
		if err := starts.Wait(ctx); err != nil {
			return response, err
		}
		return serve(ctx, q)
	}
}

// limitPerNamespace allows one call at a time for each namespace, so that a tenant cannot take all slots of a shared
// limit. A limit for each user would not hold, because a tenant can create ServiceAccounts.
func limitPerNamespace(serve whyFunc) whyFunc {
	var busy sync.Map
	return func(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
		if _, found := busy.LoadOrStore(q.Namespace, true); found {
			return peer.Why{}, hostapi.WithStatus(http.StatusTooManyRequests, errors.New("the peer is busy with another request for this namespace: try again shortly"))
		}
		defer busy.Delete(q.Namespace)
		return serve(ctx, q)
	}
}
