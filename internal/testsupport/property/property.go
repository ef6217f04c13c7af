// Package property runs a property on generated inputs: a few fixed ones by default, and more on request.
// `make suite NAME=properties` makes that request for the tests whose names begin with TestProperty_.
package property

import (
	"cmp"
	"flag"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/testseed"
)

// rapidFlags guards rapid's flags, which are its only way to take a seed and a number of cases.
var rapidFlags sync.Mutex

// Check runs one round of quickChecks cases with the seed of testseed.Get. It runs further rounds with the following
// seeds until it has reached TRIPOD_PROPERTY_ROUNDS and TRIPOD_PROPERTY_TIME. A failure names the seed that repeats its round.
func Check(t *testing.T, quickChecks int, property func(*rapid.T)) {
	t.Helper()
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("TRIPOD_PROPERTY_TIME"), "0"))
	if err != nil {
		t.Fatalf("TRIPOD_PROPERTY_TIME must be a duration such as 20m: %v", err)
	}
	minRounds, err := strconv.ParseUint(cmp.Or(os.Getenv("TRIPOD_PROPERTY_ROUNDS"), "1"), 10, 64)
	if err != nil {
		t.Fatalf("TRIPOD_PROPERTY_ROUNDS must be a number: %v", err)
	}
	rapidFlags.Lock()
	defer rapidFlags.Unlock()
	defer setFlag(t, "rapid.checks", strconv.Itoa(quickChecks))()
	defer setFlag(t, "rapid.nofailfile", "true")()

	first, start := testseed.Get(t), time.Now()
	for rounds := uint64(1); ; rounds++ {
		checkRound(t, first+rounds-1, property)
		if elapsed := time.Since(start); rounds >= minRounds && elapsed >= duration {
			t.Logf("property: %d cases passed in %s, from seed %d", rounds*uint64(quickChecks), elapsed.Round(time.Second), first)
			return
		}
	}
}

func checkRound(t *testing.T, seed uint64, property func(*rapid.T)) {
	t.Helper()
	// rapid counts upwards from its seed for each case, so rounds must start far apart. Its seed 0 would be random.
	defer setFlag(t, "rapid.seed", strconv.FormatUint(seed<<32+1, 10))()
	defer func() {
		if t.Failed() {
			t.Logf("property: to repeat this round, set TRIPOD_TEST_SEED=%d", seed)
		}
	}()
	rapid.Check(t, property)
}

func setFlag(t *testing.T, name, value string) (restore func()) {
	t.Helper()
	set := func(value string) {
		if err := flag.Set(name, value); err != nil {
			t.Fatalf("cannot set -%s: %v", name, err)
		}
	}
	previous := flag.Lookup(name).Value.String()
	set(value)
	return func() { set(previous) }
}
