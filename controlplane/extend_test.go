package controlplane

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// The timeout is extended while the process reads or computes, and not while it hangs.
func TestALongStartIsGivenTimeWhileItWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w work
		var told []string
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			extend(ctx, func() (work, error) { return w, nil }, func(s string) { told = append(told, s) })
		}()
		synctest.Wait()
		for _, phase := range []struct {
			name  string
			cpu   time.Duration // CPU time used per second
			read  int64
			wants bool
		}{
			{"reads a slow disk", time.Millisecond, 1, true},
			{"hangs", time.Millisecond, 0, false},
			{"applies what it has read", 900 * time.Millisecond, 0, true},
			{"hangs again", 0, 0, false},
		} {
			told = nil
			for range 600 {
				w.cpu += phase.cpu
				w.read += phase.read
				time.Sleep(time.Second)
				synctest.Wait()
			}
			// One notification may belong to the previous phase.
			if n := len(told); phase.wants && n < 59 || !phase.wants && n > 1 {
				t.Errorf("%s: systemd was asked for more time %d times in ten minutes", phase.name, n)
			}
			if len(told) > 0 && told[0] != "EXTEND_TIMEOUT_USEC=120000000" {
				t.Errorf("got notification %q, want an extension by two minutes", told[0])
			}
		}
		cancel()
		<-done
	})
}

func TestTheKernelTellsWhatWasDone(t *testing.T) {
	before, err := worked()
	if err != nil {
		t.Fatal(err)
	}
	for until := before.cpu + 20*time.Millisecond; ; {
		if now, err := worked(); err != nil || now.cpu >= until {
			if err != nil {
				t.Fatal(err)
			}
			return
		}
	}
}
