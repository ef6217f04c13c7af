package main

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func TestGenerateSchedule_SeedWithLeadingZeroIsDecimal(t *testing.T) {
	s, err := generateSchedule("010", "5m", schedule.Topology{Peers: 3, Workers: 1})
	if err != nil || s.Seed != 10 {
		t.Errorf("got seed %d and error %v, want seed 10", s.Seed, err)
	}
}

func TestGenerateSchedule_BadValueIsRefusedWithAnExample(t *testing.T) {
	for _, c := range []struct{ seed, length, want string }{
		{"7", "30", `such as 30m; got "30"`},
		{"7", "0s", `such as 30m; got "0s"`},
		{"7", "13h", `such as 30m; got "13h"`},
		{"-7", "5m", `such as 7; got "-7"`},
		{"0x7", "5m", `such as 7; got "0x7"`},
	} {
		_, err := generateSchedule(c.seed, c.length, schedule.Topology{Peers: 3, Workers: 1})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("seed %q and time %q: got error %v, want one with %q", c.seed, c.length, err, c.want)
		}
	}
}
