package controllers

import (
	"context"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// pausable names the controllers that would remove pods, nodes or replicas because hosts are off.
var pausable = []string{"tainteviction", "devicetainteviction", "horizontalpodautoscaler", "autoscaler", "cloudnode"}

const pausePollInterval = time.Second

// withPause makes a pausable controller postpone its keys while paused returns true.
func withPause(name string, c runtime.Controller, paused func() bool) runtime.Controller {
	if paused == nil || !slices.Contains(pausable, name) {
		return c
	}
	reconcile := c.Reconcile
	c.Reconcile = func(ctx context.Context, key string) (time.Duration, error) {
		if !paused() {
			return reconcile(ctx, key)
		}
		// The worker waits here, so that a long queue costs no CPU time.
		select {
		case <-ctx.Done():
		case <-time.After(pausePollInterval):
		}
		return pausePollInterval, nil
	}
	return c
}
