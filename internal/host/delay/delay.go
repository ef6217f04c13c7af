// Package delay provides a sleep that a context can cancel.
package delay

import (
	"context"
	"time"
)

// Sleep waits until d has passed or ctx has ended. It reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
