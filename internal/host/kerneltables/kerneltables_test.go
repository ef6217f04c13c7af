package kerneltables

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestWarnings_OnlyForNearlyFullTables(t *testing.T) {
	for _, c := range []struct{ entries, limit, want string }{
		{"00000046", "1024\n", ""},
		{"000003e8", "1024\n", "has 1000 of 1024 entries, and packets are dropped when it is full: set net.ipv4.neigh.default.gc_thresh3=65536"},
		{"000003e8", "65536\n", ""},
		{"00010000", "65536\n", "gc_thresh3=131072"},
		{"000003e8", "", ""},
	} {
		got := strings.Join(warnings(fstest.MapFS{
			"net/stat/arp_cache":                    {Data: []byte("entries  allocs\n" + c.entries + " 0000191e\n" + c.entries + " 0000156a\n")},
			"sys/net/ipv4/neigh/default/gc_thresh3": {Data: []byte(c.limit)},
		}), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s entries of %q: got %q, want %q", c.entries, c.limit, got, c.want)
		}
	}
}

func TestNeighbourLimits_NeverLowerAndNeverRequired(t *testing.T) {
	values := map[string]string{}
	for _, s := range NeighbourLimits() {
		if values[s.Name] = s.Value; !s.AtLeast || !s.Optional {
			t.Errorf("got %+v, want an optional minimum", s)
		}
	}
	if len(values) != 6 || values["net.ipv4.neigh.default.gc_thresh3"] != "65536" || values["net.ipv6.neigh.default.gc_thresh1"] != "16384" {
		t.Errorf("got %v, want three thresholds per IP family, from 16384 to 65536", values)
	}
}
