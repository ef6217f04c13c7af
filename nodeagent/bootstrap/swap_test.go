package bootstrap

import (
	"slices"
	"strings"
	"testing"
)

func TestParseSwaps(t *testing.T) {
	const head = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n"
	for table, want := range map[string][]string{
		"":   nil,
		head: nil,
		head + "/dev/sda5                               partition\t999420\t\t0\t\t-2\n/var/my\\040swap file 1 0 -3\n": {"/dev/sda5", "/var/my swap"},
		head + "/dev/zram0 partition 1 0 100\n": nil,
	} {
		if got := parseSwaps(table); !slices.Equal(got, want) {
			t.Errorf("%q: %q, want %q", table, got, want)
		}
	}
}

// Swap causes a warning but does not stop the join, because Debian enables it by default.
func TestJoin_WarnsOfSwap(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.host.swaps = []string{"/dev/sda5"}
	if err := s.join(t); err != nil {
		t.Fatalf("%v\n%s", err, s.out.String())
	}
	if out := s.out.String(); !strings.Contains(out, "/dev/sda5") || !strings.Contains(out, SwapAdvice()) || !strings.Contains(swapAdvice(false), "swapoff -a") {
		t.Errorf("output has no swap warning:\n%s", out)
	}
}
