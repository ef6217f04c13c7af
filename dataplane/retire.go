package dataplane

import (
	"context"
	"slices"
	"time"
)

// drainInterval is how often a previous proxy mode is checked for open connections.
const drainInterval = 5 * time.Second

// retire removes the kernel state of unused proxy modes, except what open connections still need.
func (d *Dataplane) retire(ctx context.Context) {
	wait := drainInterval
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
		d.close(b)
		return true
	})
	d.retireAt = time.Now().Add(wait)
}

// cancelRetirement cancels the cleanup of a mode that is in use again.
func (d *Dataplane) cancelRetirement(mode string) {
	d.stale = slices.DeleteFunc(d.stale, func(b Backend) bool {
		if b.Name() == mode {
			d.close(b)
		}
		return b.Name() == mode
	})
}

func (d *Dataplane) close(b Backend) {
	if err := b.Close(); err != nil {
		d.log.Debug("closing dataplane backend", "mode", b.Name(), "err", err)
	}
}
