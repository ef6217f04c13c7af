// Command chaos runs a small site on a fleet under a seeded schedule of operator actions and accidents, and checks
// invariants during the run and after the cluster has settled. See docs/develop/chaos.md.
package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

var (
	length    = flag.String("time", "10m", "`length` of the generated schedule, with a unit")
	seed      = flag.String("seed", "0", "seed of the generated schedule, a decimal `number`; 0 picks one")
	peers     = flag.Int("peers", 3, "number of hosts that run controld and noded: 3 or 5")
	workers   = flag.Int("workers", 1, "number of hosts that run only noded")
	withCeph  = flag.Bool("ceph", false, "set up Ceph on three hosts, and keep the ledger's volumes on it")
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
	os.Exit(runInterruptibly(func(ctx context.Context) error { return runOnFleet(ctx, s) }))
}

// runInterruptibly cancels run on SIGINT or SIGTERM, waits for it, and returns the program's exit code.
func runInterruptibly(run func(context.Context) error) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := run(ctx)
	if err == nil {
		return 0
	}
	fmt.Fprintln(os.Stderr, "chaos:", err)
	if ctx.Err() != nil {
		return 130
	}
	return 1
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
	return generateSchedule(*seed, *length, schedule.Topology{Peers: *peers, Workers: *workers, Ceph: *withCeph})
}

// generateSchedule generates a schedule from the values of the -seed and -time flags.
func generateSchedule(seedText, lengthText string, topology schedule.Topology) (schedule.Schedule, error) {
	if err := topology.Validate(); err != nil {
		return schedule.Schedule{}, err
	}
	duration, err := time.ParseDuration(lengthText)
	if err != nil || duration <= 0 || duration > 12*time.Hour {
		return schedule.Schedule{}, fmt.Errorf("the time must be positive, at most 12h and have a unit, such as 30m; got %q", lengthText)
	}
	number, err := strconv.ParseUint(seedText, 10, 64)
	if err != nil {
		return schedule.Schedule{}, fmt.Errorf("the seed must be a whole decimal number, such as 7; got %q", seedText)
	}
	if number == 0 {
		number = 1 + rand.Uint64N(1e6)
	}
	s := schedule.Generate(number, topology, duration)
	return s, s.Validate()
}
