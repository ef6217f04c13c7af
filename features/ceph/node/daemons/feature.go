// Package daemons installs and starts Ceph's daemons on a node's host, when a peer asks for it.
//
// The files are where Ceph's packages and manual expect them, and the daemons run under the packages' units. Nothing here is
// needed afterwards, and nothing here erases a disk.
package daemons

import (
	"context"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// restartDelay lets the response reach the peer before noded restarts.
const restartDelay = 2 * time.Second

// setup runs one request at a time.
type setup struct {
	mu      sync.Mutex
	changed chan struct{}
}

// Feature serves the peers' requests, and restarts noded when ReservedMemory has changed.
func Feature(node *feature.Node) feature.Feature {
	s, reserved := &setup{changed: make(chan struct{}, 1)}, ReservedMemory()
	restartOnChange := func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-s.changed:
			}
			if !delay.Sleep(ctx, restartDelay) || !s.mu.TryLock() { // The request in progress will signal again.
				continue
			}
			if ReservedMemory() != reserved {
				err := node.RequestRestart("the memory for Ceph's daemons has changed")
				if err == feature.ErrRestart { // The lock stays held, so that no request is cut short.
					return err
				}
				node.Log.Error("noded cannot restart to reserve the memory for Ceph's daemons; correct noded.yaml", "err", err)
			}
			s.mu.Unlock()
		}
	}
	return feature.Feature{
		Tasks: []feature.Task{{Name: "Ceph memory reservation", Run: restartOnChange}},
		Routes: []hostapi.Handler{
			handle(s, cephapi.InspectRoute, inspect),
			handle(s, cephapi.InstallRoute, hostapi.NoResponse(install)),
			handle(s, cephapi.ConfigureRoute, hostapi.NoResponse(configure)),
			handle(s, cephapi.CreateOSDRoute, createOSD),
			handle(s, cephapi.RetireRoute, hostapi.NoResponse(retire)),
		},
	}
}

// handle finishes a request even if the operator interrupts the command, because dpkg and ceph-volume must not be cut short.
func handle[Request, Response any](s *setup, route hostapi.Route[Request, Response], serve func(context.Context, Request) (Response, error)) hostapi.Handler {
	return hostapi.Handle(route, func(ctx context.Context, request Request) (none Response, _ error) {
		s.mu.Lock()
		defer func() {
			s.mu.Unlock()
			select {
			case s.changed <- struct{}{}:
			default:
			}
		}()
		if ctx.Err() != nil {
			return none, ctx.Err()
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Minute)
		defer cancel()
		return serve(ctx, request)
	})
}
