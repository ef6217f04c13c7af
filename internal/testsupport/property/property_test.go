package property_test

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const quickChecks = 20

func draws(t *testing.T, seed, rounds, duration string) []uint64 {
	t.Setenv("TRIPOD_TEST_SEED", seed)
	t.Setenv("TRIPOD_PROPERTY_ROUNDS", rounds)
	t.Setenv("TRIPOD_PROPERTY_TIME", duration)
	var drawn []uint64
	property.Check(t, quickChecks, func(t *rapid.T) { drawn = append(drawn, rapid.Uint64().Draw(t, "number")) })
	return drawn
}

func TestCheck_SeedDecidesTheCases(t *testing.T) {
	for _, seed := range []string{"0", "1"} {
		first, again := draws(t, seed, "", ""), draws(t, seed, "", "")
		if len(first) != quickChecks || !slices.Equal(first, again) {
			t.Errorf("seed %s: got %v and then %v, want the same %d cases", seed, first, again, quickChecks)
		}
	}
	if slices.Equal(draws(t, "1", "", ""), draws(t, "2", "", "")) {
		t.Error("got the same cases for two seeds, want different ones")
	}
}

func TestCheck_LongRunContinuesWithTheNextSeed(t *testing.T) {
	want := slices.Concat(draws(t, "7", "", ""), draws(t, "8", "", ""))
	if got := draws(t, "7", "2", ""); !slices.Equal(got, want) {
		t.Errorf("got the cases %v in two rounds, want %v", got, want)
	}
	got := draws(t, "7", "", "1s")
	if got = got[:min(len(got), len(want))]; !slices.Equal(got, want) {
		t.Errorf("got the first cases %v, want %v", got, want)
	}
}
