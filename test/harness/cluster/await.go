package cluster

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// Eventually polls until f returns nil. After the timeout it fails the test with the last error.
func Eventually(t testing.TB, within time.Duration, what string, f func() error) {
	t.Helper()
	poll.UntilNoError(t, within, what, f, poll.Every(100*time.Millisecond))
}
