package runtime

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestGroup_StartsControllersInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup(Options{StartRank: map[string]int{"last": 1}})
		for _, name := range []string{"last", "busy", "idle", "also busy"} {
			g.Add(name, func(q Queue) (Controller, error) {
				if name != "idle" {
					q.Add("never reconciled")
				}
				return Controller{}, nil
			})
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- g.Run(ctx) }()
		for _, lastStarted := range []bool{false, true} {
			time.Sleep(maxStartDuration * 3 / 4)
			for _, status := range g.Health() {
				if want := status.Name != "last" || lastStarted; status.Healthy != want {
					t.Errorf("controller %q: got started=%v, want %v", status.Name, status.Healthy, want)
				}
			}
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
