package csi

import (
	"context"
	"time"
)

// Count is the former name of PollVolumeLimits.
//
// Deprecated: Use [Drivers.PollVolumeLimits].
func (d *Drivers) Count(ctx context.Context, period func(driver string) time.Duration) {
	d.PollVolumeLimits(ctx, period)
}

// CountNow is the former name of UpdateVolumeLimit.
//
// Deprecated: Use [Drivers.UpdateVolumeLimit].
func (d *Drivers) CountNow(ctx context.Context, name string) error {
	return d.UpdateVolumeLimit(ctx, name)
}

// Ended is the former name of IsFinalError.
//
// Deprecated: Use [IsFinalError].
func Ended(err error) bool { return IsFinalError(err) }
