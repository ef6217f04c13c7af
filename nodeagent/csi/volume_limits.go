package csi

import (
	"context"
	"maps"
	"slices"
	"time"
)

// minUpdatePeriod is the smallest valid nodeAllocatableUpdatePeriodSeconds of a CSIDriver.
const minUpdatePeriod = 10 * time.Second

// PollVolumeLimits periodically updates each driver's volume limit until ctx is cancelled. period returns a driver's
// update interval, or 0 to disable updates.
func (d *Drivers) PollVolumeLimits(ctx context.Context, period func(driver string) time.Duration) {
	lastUpdate := map[string]time.Time{}
	t := time.NewTicker(minUpdatePeriod)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-t.C:
			d.mu.Lock()
			names := slices.Collect(maps.Keys(d.registrationsByDriver))
			d.mu.Unlock()
			for _, name := range names {
				if p := period(name); p == 0 || now.Sub(lastUpdate[name]) < p {
					continue
				}
				lastUpdate[name] = now
				if err := d.UpdateVolumeLimit(ctx, name); err != nil && ctx.Err() == nil {
					d.log.Warn("cannot update the volume limit of a CSI driver; keeping the previous value", "driver", name, "err", err)
				}
			}
		}
	}
}

// UpdateVolumeLimit queries a driver's maximum number of volumes on this node and publishes it in the CSINode.
func (d *Drivers) UpdateVolumeLimit(ctx context.Context, name string) error {
	driver, err := d.Get(name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	info, err := driver.nodeInfo(ctx)
	if err != nil {
		return err
	}
	d.mu.Lock()
	if len(d.registrationsByDriver[name]) > 0 { // the driver may have unregistered during the call
		d.nodeInfo.setDriverInfo(name, info)
	}
	d.mu.Unlock()
	d.nodeInfo.syncNow(ctx)
	return nil
}
