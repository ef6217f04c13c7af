package hostdiagnostics

import (
	"context"
	"fmt"
	"net/http"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var (
	// NodeRoute and PeerRoute return the result of Collect.
	NodeRoute = hostapi.Define[Request, Response](hostapi.Spec{Method: "GET", Path: "/operations/diagnostics", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers})
	PeerRoute = hostapi.Define[Request, Response](hostapi.Spec{Path: "/tripod/v1/diagnostics", Listener: hostapi.PeerAPI, Caller: hostapi.Peers})
	// WarningsRoute lists a node's active health warnings.
	WarningsRoute = hostapi.Define[hostapi.None, []health.Warning](hostapi.Spec{
		Method: "GET", Path: "/operations/warnings", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxResponseBytes: 512 << 10,
	})
)

// Request limits the total size of the files.
type Request struct {
	MaxBytes int `query:"maxBytes"`
}

// Response has a host's files.
type Response struct {
	Files []File `json:"files"`
}

// NewHandler returns the handler for NodeRoute or PeerRoute. It runs one collection at a time.
func NewHandler(route hostapi.Route[Request, Response]) hostapi.Handler {
	running := make(chan struct{}, 1)
	return hostapi.Handle(route, func(ctx context.Context, request Request) (Response, error) {
		if request.MaxBytes <= 0 {
			return Response{}, hostapi.WithStatus(http.StatusBadRequest, fmt.Errorf("maxBytes must be a positive number; at most %d bytes are returned", MaxBytes))
		}
		select {
		case running <- struct{}{}:
			defer func() { <-running }()
			return Response{Files: Collect(ctx, request.MaxBytes)}, nil
		case <-ctx.Done():
			return Response{}, ctx.Err()
		}
	})
}
