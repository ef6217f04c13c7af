package feature

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

func TestRestartOnChange_NeedsALastingChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &Node{Log: slog.New(slog.DiscardHandler), CheckNextStart: func() error { return nil }}
		seen, checks := []string{"", "", "", "", "a", "a", "", "a", "b", "b", "b"}, 0
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		err := n.RestartOnChange(ctx, time.Second, "something", func() string { checks++; return seen[min(checks, len(seen))-1] })
		if !errors.Is(err, ErrRestart) || checks != len(seen) {
			t.Errorf("got %v after %d checks, want a restart after %d", err, checks, len(seen))
		}
	})
}
