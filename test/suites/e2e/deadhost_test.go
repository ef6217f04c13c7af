//go:build cluster

package e2e

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// connectionProber continuously opens new connections along routes. They run concurrently, because a connection to a
// powered-off host hangs.
type connectionProber struct {
	mu            sync.Mutex
	finishedCount int
	failed        []failedConnection
	// outcomes has an entry for each connection, in the order in which they began.
	outcomes []connectionOutcome
}

type connectionOutcome int

const (
	outcomePending connectionOutcome = iota
	outcomeAnswered
	outcomeFailed
)

// startedCount is the number of connections that have begun.
func (d *connectionProber) startedCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.outcomes)
}

// findConsecutiveSuccesses returns the position of the first n consecutive answered connections at or after position from.
func (d *connectionProber) findConsecutiveSuccesses(from, n int) (position int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	length := 0
	for i := from; i < len(d.outcomes); i++ {
		if d.outcomes[i] != outcomeAnswered {
			length = 0
		} else if length++; length == n {
			return i - n + 1, nil
		}
	}
	return 0, fmt.Errorf("no %d consecutive connections of %d were answered", n, len(d.outcomes)-from)
}

type failedConnection struct {
	began time.Time
	route route
	err   error
}

func startConnectionProber(t *testing.T, rs []route) (d *connectionProber, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	d = &connectionProber{}
	var wg sync.WaitGroup
	for _, r := range rs {
		wg.Go(func() {
			c := webFrom(r.from)
			c.Timeout = 5 * time.Second
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for ctx.Err() == nil {
				wg.Go(func() {
					d.mu.Lock()
					began, position := time.Now(), len(d.outcomes)
					d.outcomes = append(d.outcomes, outcomePending)
					d.mu.Unlock()
					_, err := get(c, r.url)
					d.mu.Lock()
					defer d.mu.Unlock()
					d.finishedCount++
					d.outcomes[position] = outcomeAnswered
					if err != nil {
						d.outcomes[position] = outcomeFailed
						d.failed = append(d.failed, failedConnection{began, r, err})
					}
				})
				select {
				case <-ctx.Done():
				case <-tick.C:
				}
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	return d, stop
}

// wantStillReady fails the test if the control plane has already given up on host i. Called after a failover, it shows
// that the failover did not wait for the control plane.
func wantStillReady(t *testing.T, i int, after string) {
	t.Helper()
	var got corev1.ConditionStatus
	eventuallyFast(t, time.Minute, "get the Node", func() (err error) {
		got, _, err = nodeReady(client(t, ""), cluster.Host(i))
		return err
	})
	if got != corev1.ConditionTrue {
		t.Errorf("after %s: got Ready=%s for the Node of the dead host, want it to be still True", after, got)
	}
}

// TestService_AvoidsDeadHost cuts the power of a host that runs one of a Service's three pods. The other hosts stop
// sending it connections while its Node is still Ready and its pod is still an endpoint. They use its new pod once that
// is running.
func TestService_AvoidsDeadHost(t *testing.T) {
	whole(t)
	const dead = 3
	ns, _, _ := startSite(t)
	rs := routes(t, ns, 1, 2)
	d, stop := startConnectionProber(t, rs)
	cut := time.Now()
	if err := cluster.Kill(context.Background(), dead); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "the other hosts avoid the dead host", func() error {
		for _, i := range []int{1, 2} {
			out, err := tryIn(i, "noded status || true")
			if err != nil {
				return err
			}
			if !strings.Contains(out, cluster.Host(dead)+": this node sends no new connections to their pods") {
				return fmt.Errorf("host %d does not say so:\n%s", i, out)
			}
		}
		return nil
	})
	detected := time.Now()
	made := func() int { d.mu.Lock(); defer d.mu.Unlock(); return d.finishedCount }
	from := made()
	eventuallyFast(t, time.Minute, "200 more connections", func() error {
		if n := made() - from; n < 200 {
			return fmt.Errorf("%d were made", n)
		}
		return nil
	})
	wantStillReady(t, dead, "the other hosts avoided its pod")
	if ready, err := endpoints(client(t, ""), ns, "site"); err != nil || !slices.Contains(slices.Collect(maps.Values(ready)), cluster.Host(dead)) {
		t.Errorf("got the ready endpoints %v (%v), want the dead host's pod to be still among them", ready, err)
	}
	// The host boots while the API still lists its pod as an endpoint, although the pod is not running yet.
	back := time.Now()
	if err := cluster.Start(context.Background(), dead); err != nil {
		t.Fatal(err)
	}
	whole(t)
	pods := only(t, ns, "app=site", 3)
	settle(t, rs, pods)
	stop()

	last, late, after := cut, 0, 0
	for _, f := range d.failed {
		switch {
		case f.began.Before(detected):
			if f.began.After(last) {
				last = f.began
			}
		default:
			late++
			if f.began.After(back) {
				after++
			}
			t.Errorf("%v after the power cut, from %s to %s: %v", f.began.Sub(cut).Round(time.Millisecond), f.route.from, f.route.url, f.err)
		}
	}
	t.Logf("%d new connections, %d failed; the last that failed began %v after the power cut; the host was known to be silent after %v; %d failed later, %d of them while the host came back",
		d.finishedCount, len(d.failed), last.Sub(cut).Round(time.Millisecond), detected.Sub(cut).Round(time.Millisecond), late, after)
}
