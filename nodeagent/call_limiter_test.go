package nodeagent

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestCreationLimiter_SlotOfHungCallIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := make(creationLimiter, 1)
		releaseHung, err := limiter.acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := limiter.acquire(short); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("second acquire: got %v, want a timeout", err)
		}
		began := time.Now()
		done, err := limiter.acquire(t.Context())
		if err != nil || time.Since(began) > maxSlotHoldTime {
			t.Fatalf("got a slot after %v with error %v, want one within maxSlotHoldTime", time.Since(began), err)
		}
		releaseHung() // Releasing an expired slot must not release another one.
		if len(limiter) != 1 {
			t.Fatalf("got %d slots in use, want 1", len(limiter))
		}
		done()
		if len(limiter) != 0 {
			t.Fatalf("got %d slots in use, want 0", len(limiter))
		}
	})
}
