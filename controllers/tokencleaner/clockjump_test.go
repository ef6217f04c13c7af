package tokencleaner

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// A token that is valid for a day survives when the clock is a year ahead for a few minutes.
func TestTokenLifetime_IgnoresClockJump(t *testing.T) {
	clock := runtimetest.NewClock(time.Now().Truncate(time.Second))
	c := &controller{ran: elapsed.New(clock)}
	s := &corev1.Secret{Type: secretType, Data: map[string][]byte{expirationKey: []byte(clock.Now().Add(24 * time.Hour).Format(time.RFC3339))}}
	checkLifetime := func(what string, want time.Duration) {
		t.Helper()
		if left, expires := c.lifetime(s); !expires || left != want {
			t.Errorf("%s: %s left, %v; want %s", what, left, expires, want)
		}
	}
	checkLifetime("new", 24*time.Hour)
	clock.Jump(365 * 24 * time.Hour)
	checkLifetime("a year ahead", time.Hour)
	clock.Step(10 * time.Minute)
	clock.Jump(-365 * 24 * time.Hour)
	checkLifetime("right again", 24*time.Hour-10*time.Minute)
	clock.Step(24 * time.Hour)
	checkLifetime("expired", 0)
}
