// Command years simulates years of cluster operation in minutes, to test that certificates, tokens, leases and CAs
// renew automatically. On a dedicated host (see years_test.go) it starts unmodified controld, noded and containerd
// with an adjustable wall clock (offsetClock), and a pod behind a Service. It then advances the clock in steps and
// waits after each until everything works again without intervention.
//
// A step takes about ten seconds, the node's heartbeat interval. A peer checks its certificates once a minute, so after
// a step that expires them the API is unavailable until the next check.
package main

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"time"
)

// firstCAExpiryDays is the day by which everything issued by the first CAs has expired.
const firstCAExpiryDays = 10*365 + 3

var (
	steps     = flag.Int("steps", 67, "how many times the clock is set")
	days      = flag.Int("days", 60, "days in a step")
	timeout   = flag.Duration("patience", 9*time.Minute, "how long a condition may take to come true")
	keepGoing = flag.Bool("go-on", false, "go on after a step that failed")
)

func main() {
	flag.Parse()
	if os.Getenv("TRIPOD_HOST") != "years" {
		fmt.Fprintln(os.Stderr, "years needs a host of its own: run it by make suite NAME=years")
		os.Exit(2)
	}
	if err := simulate(*steps, *days, *timeout, *keepGoing); err != nil {
		fmt.Println("FAIL:", err)
		os.Exit(1)
	}
	fmt.Println("PASS")
}

func simulate(steps, days int, timeout time.Duration, keepGoing bool) error {
	c := &cluster{timeout: timeout, clock: offsetClock{offsetAddrByPID: map[int]int64{}}}
	if err := c.bootstrap(); err != nil {
		c.printDiagnostics()
		return fmt.Errorf("make the cluster: %w", err)
	}
	failed, trusted := 0, listCAGenerations()
	for i := range steps + 1 {
		began := time.Now()
		if i > 0 {
			if err := c.clock.advance(time.Duration(days) * 24 * time.Hour); err != nil {
				return err
			}
		}
		var slow []string
		var bad error
		for _, check := range c.checks() {
			t0 := time.Now()
			if bad = c.await(check.description, check.verify); bad != nil {
				break
			}
			if took := time.Since(t0); took > 3*time.Second {
				slow = append(slow, fmt.Sprintf("%s %.0f s", check.description, took.Seconds()))
			}
		}
		if now := listCAGenerations(); now != trusted {
			trusted = now
			slow = append(slow, "authorities: "+now)
		}
		fmt.Printf("day %4d, %s: %.0f s  %s\n", i*days, c.clock.now().Format(time.DateOnly), time.Since(began).Seconds(), strings.Join(slow, ", "))
		if bad != nil {
			fmt.Println("  ", bad)
			c.printDiagnostics()
			if failed++; !keepGoing {
				return fmt.Errorf("on day %d: %w", i*days, bad)
			}
		}
	}
	if steps*days > firstCAExpiryDays {
		if err := c.await("a certificate of the first authority is refused", c.checkOldCARejected); err != nil {
			return err
		}
		fmt.Println("a certificate of the first authority is refused")
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d steps failed", failed, steps)
	}
	return nil
}
