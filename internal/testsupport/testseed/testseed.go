// Package testseed gives randomized tests a seed that is the same in every run, so that a failure can be reproduced.
package testseed

import (
	"cmp"
	"os"
	"strconv"
	"testing"
)

// Get returns the value of TRIPOD_TEST_SEED, or 1 if it is not set.
func Get(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("TRIPOD_TEST_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatalf("TRIPOD_TEST_SEED must be a non-negative integer: %v", err)
	}
	return seed
}
