// Command chaos runs a small site on a fleet under a seeded schedule of operator actions and accidents, and checks
// invariants during the run and after the cluster has settled. test/chaos/run builds the fleet and starts this
// command. See docs/chaos.md.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/test/chaos/internal/schedule"
)

var (
	length    = flag.Duration("time", 10*time.Minute, "length of the generated schedule")
	seed      = flag.Uint64("seed", 0, "seed of the generated schedule; 0 picks one")
	peers     = flag.Int("peers", 3, "number of hosts that run controld and noded: 3 or 5")
	workers   = flag.Int("workers", 1, "number of hosts that run only noded")
	replay    = flag.String("replay", "", "run the schedule in this `file` instead of a generated one")
	printOnly = flag.Bool("print", false, "print the schedule and exit")
)

func main() {
	flag.Parse()
	s, err := chooseSchedule()
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(2)
	}
	if *printOnly {
		fmt.Print(s.Format())
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = runAndReport(ctx, s)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

func chooseSchedule() (schedule.Schedule, error) {
	if flag.NArg() > 0 {
		return schedule.Schedule{}, fmt.Errorf("unexpected argument %q; -help lists the flags", flag.Arg(0))
	}
	if *replay != "" {
		text, err := os.ReadFile(*replay)
		if err != nil {
			return schedule.Schedule{}, err
		}
		s, err := schedule.Parse(string(text))
		if err != nil {
			return s, fmt.Errorf("%s: %w", *replay, err)
		}
		return s, nil
	}
	topology := schedule.Topology{Peers: *peers, Workers: *workers}
	if err := topology.Validate(); err != nil {
		return schedule.Schedule{}, err
	}
	if *length <= 0 || *length > 12*time.Hour {
		return schedule.Schedule{}, fmt.Errorf("the time must be positive and at most 12h, got %v", *length)
	}
	if *seed == 0 {
		*seed = 1 + rand.Uint64N(1e6)
	}
	s := schedule.Generate(*seed, topology, *length)
	return s, s.Validate()
}
