package cluster

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/poll"
)

// Eventually waits until f says nil, and fails with what it said last.
func Eventually(t testing.TB, within time.Duration, what string, f func() error) {
	t.Helper()
	poll.UntilNoError(t, within, what, f, poll.Every(100*time.Millisecond))
}
