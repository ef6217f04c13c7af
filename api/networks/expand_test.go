package networks

import (
	"fmt"
	"strings"
	"testing"
)

func TestExpandPods_AcceptsOnlyLargerRanges(t *testing.T) {
	for cidrs, want := range map[string]string{
		"10.240.0.0/12": "10.240.0.0/12 for 4096",
		"10.244.0.0/12": "10.240.0.0/12 for 4096",
		"10.244.0.0/16": "10.244.0.0/16 for 256",
		"10.244.0.0/17": "does not contain",
		"10.0.0.0/12":   "such as 10.244.0.0/15",
		"10.0.0.0/8":    "overlap",
		"10.0.0.0/7":    "too large",
		"fd00::/48":     "no IPv6 pod network",
		"":              "specify",
	} {
		pods, err := ParseRanges(cidrs)
		if err != nil {
			t.Fatal(err)
		}
		n, err := Default(IPv4).ExpandPods(pods)
		got := fmt.Sprintf("%s for %d", n.Pods, n.NodeCapacity())
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", cidrs, got, want)
		}
	}
}

func TestUnion_KeepsTheGrowthOfBothVersions(t *testing.T) {
	with := func(n Networks, pods, services string) Networks {
		overrides, err := Parse(pods, services)
		if err != nil {
			t.Fatal(err)
		}
		return n.With(overrides)
	}
	base, dual := Default(IPv4), Default(IPv4, IPv6)
	large := with(base, "10.240.0.0/12", "")
	for _, c := range [][3]Networks{{base, base, base}, {base, dual, dual}, {base, large, large}, {large, dual, with(dual, "10.240.0.0/12", "")}} {
		if got, reverse := c[0].Union(c[1]), c[1].Union(c[0]); !got.Equal(c[2]) || !reverse.Equal(c[2]) {
			t.Errorf("%s and %s: got %s and %s, want %s", c[0], c[1], got, reverse, c[2])
		}
	}
	for _, other := range []Networks{Default(IPv6, IPv4), with(dual, "10.0.0.0/12", ""), with(large, "", "10.97.0.0/16")} {
		if got := base.Union(other); !got.Equal(base) {
			t.Errorf("with the unrelated %s: got %s, want no change", other, got)
		}
	}
}
