package dataplane

import (
	"context"
	"slices"
	"time"
)

// connectionDrainCheckInterval is how often a previous proxy mode is checked for open connections.
const connectionDrainCheckInterval = 5 * time.Second

// cleanUpUnusedProxyModes removes the kernel state of unused proxy modes, except what open connections still need.
func (d *Dataplane) cleanUpUnusedProxyModes(ctx context.Context) {
	wait := connectionDrainCheckInterval
	d.stale = slices.DeleteFunc(d.stale, func(b Backend) bool {
		var open bool
		var err error
		if dr, ok := b.(Drainer); ok {
			open, err = dr.Drain(ctx)
		}
		if err == nil && !open {
			err = b.Cleanup(ctx)
		}
		if err != nil {
			d.metrics.errors.Inc()
			d.log.Warn("cleaning up after another dataplane mode failed, will retry", "mode", b.Name(), "err", err)
			wait = d.backoff(d.retireTry)
			d.retireTry++
		}
		if err != nil || open {
			return false
		}
		d.closeBackend(b)
		return true
	})
	d.retireAt = time.Now().Add(wait)
}

// cancelProxyModeCleanup cancels the cleanup of a mode that is in use again.
func (d *Dataplane) cancelProxyModeCleanup(mode string) {
	d.stale = slices.DeleteFunc(d.stale, func(b Backend) bool {
		if b.Name() == mode {
			d.closeBackend(b)
		}
		return b.Name() == mode
	})
}

func (d *Dataplane) closeBackend(b Backend) {
	if err := b.Close(); err != nil {
		d.log.Debug("closing dataplane backend", "mode", b.Name(), "err", err)
	}
}
