package server

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// restartingRuntime answers the first status request, is unavailable for the second, and then has lost the container.
type restartingRuntime struct {
	*fakeRuntime
	calls atomic.Int32
}

func (r *restartingRuntime) ContainerStatus(ctx context.Context, id string, verbose bool) (*runtimeapi.ContainerStatusResponse, error) {
	switch r.calls.Add(1) {
	case 1:
		return r.fakeRuntime.ContainerStatus(ctx, id, verbose)
	case 2:
		return nil, status.Error(codes.Unavailable, "connection refused")
	}
	return nil, status.Error(codes.NotFound, "no such container")
}

type podsWithRuntime struct {
	*fakePods
	runtime internalapi.RuntimeService
}

func (p podsWithRuntime) Runtime() internalapi.RuntimeService { return p.runtime }

// readLog requests a log from n's routes with another runtime, and returns the error that the client gets.
func readLog(t *testing.T, n *node, runtime internalapi.RuntimeService, path string) error {
	s := &Server{cfg: n.srv.cfg, log: n.srv.log}
	s.cfg.Pods = podsWithRuntime{n.pods, runtime}
	s.routes()
	server := httptest.NewServer(s.mux)
	t.Cleanup(server.Close)
	resp, err := http.Get(server.URL + path)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	_, err = io.ReadAll(resp.Body)
	return err
}

func TestFollowedLog_ContinuesAfterRuntimeRestart(t *testing.T) {
	n := newNode(t)
	runtime := &restartingRuntime{fakeRuntime: n.rt}
	if err := readLog(t, n, runtime, "/containerLogs/default/web/main?follow=true"); err != nil || runtime.calls.Load() < 3 {
		t.Errorf("got %v after %d status requests, want the log to be followed until the container is gone, at the third", err, runtime.calls.Load())
	}
}

func TestLog_ReadErrorIsNotReportedAsEOF(t *testing.T) {
	n := newNode(t)
	n.rt.logs["c2"] = t.TempDir() // opens, but cannot be read
	if err := readLog(t, n, n.rt, "/containerLogs/default/web/main"); err == nil {
		t.Error("got a complete response, want an error")
	}
}
