// Package delay provides a sleep that a context can cancel.
package delay

import (
	"context"
	"time"
)

// Sleep waits for d and returns true. It returns false as soon as ctx is cancelled.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
