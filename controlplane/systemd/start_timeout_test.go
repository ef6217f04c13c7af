package systemd

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The timeout is extended while the process reads or computes, and not while it hangs.
func TestStartTimeout_ExtendedOnlyWhileBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // The test releases it only while it waits.
		var w resourceUsage
		var sent []string
		usage := func() (resourceUsage, error) { mu.Lock(); defer mu.Unlock(); return w, nil }
		notify := func(s string) { mu.Lock(); defer mu.Unlock(); sent = append(sent, s) }
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			extendWhileBusy(ctx, usage, notify)
		}()
		synctest.Wait()
		mu.Lock()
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
			sent = nil
			for range 600 {
				w.cpuTime += phase.cpu
				w.blocksRead += phase.read
				mu.Unlock()
				time.Sleep(time.Second)
				synctest.Wait()
				mu.Lock()
			}
			// One notification may belong to the previous phase.
			if n := len(sent); phase.wants && n < 59 || !phase.wants && n > 1 {
				t.Errorf("%s: systemd was asked for more time %d times in ten minutes", phase.name, n)
			}
			if len(sent) > 0 && sent[0] != "EXTEND_TIMEOUT_USEC=120000000" {
				t.Errorf("got notification %q, want an extension by two minutes", sent[0])
			}
		}
		mu.Unlock()
		cancel()
		<-done
	})
}

func TestReadUsage_CPUTimeIncreases(t *testing.T) {
	before, err := readUsage()
	if err != nil {
		t.Fatal(err)
	}
	for until := before.cpuTime + 20*time.Millisecond; ; {
		if now, err := readUsage(); err != nil || now.cpuTime >= until {
			if err != nil {
				t.Fatal(err)
			}
			return
		}
	}
}
