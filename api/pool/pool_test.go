package pool

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"strings"
	"testing"
)

func TestParseRange(t *testing.T) {
	for in, want := range map[string]string{
		"192.0.2.100-192.0.2.120":     "192.0.2.100-192.0.2.120",
		" 192.0.2.100 - 192.0.2.120 ": "192.0.2.100-192.0.2.120",
		"192.0.2.128/28":              "192.0.2.128-192.0.2.143",
		"192.0.2.130/28":              "192.0.2.128-192.0.2.143",
		"192.0.2.7":                   "192.0.2.7",
		"192.0.2.7/32":                "192.0.2.7",
		"2001:DB8::10-2001:db8::20":   "2001:db8::10-2001:db8::20",
		"2001:db8::/120":              "2001:db8::-2001:db8::ff",
	} {
		r, err := ParseRange(in)
		if err != nil || r.String() != want {
			t.Errorf("ParseRange(%q) = %v, %v; want %s", in, r, err, want)
		}
		var again Range
		if b, err := json.Marshal(r); err != nil || json.Unmarshal(b, &again) != nil || again != r {
			t.Errorf("%q: written as %s, read as %v, %v", in, b, again, err)
		}
	}
	for in, why := range map[string]string{
		"":                        "invalid IP address",
		"192.0.2.120-192.0.2.100": "ends before",
		"192.0.2.1-2001:db8::1":   "mixes IPv4 and IPv6",
		"192.0.2.100-120":         "invalid IP address",
		"192.0.2.0/33":            "invalid CIDR",
		"127.0.0.1":               "not a routable unicast address",
		"224.0.0.1-224.0.0.9":     "not a routable unicast address",
		"fe80::1%eth0":            "invalid IP address",
		"0.0.0.0/0":               "not a routable unicast address",
	} {
		if r, err := ParseRange(in); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("ParseRange(%q) = %v, %v; want an error with %q", in, r, err, why)
		}
	}
}

func TestRangeContains(t *testing.T) {
	r, err := ParseRange("192.0.2.100-192.0.2.120")
	if err != nil {
		t.Fatal(err)
	}
	for a, want := range map[string]bool{"192.0.2.99": false, "192.0.2.100": true, "192.0.2.120": true, "192.0.2.121": false, "2001:db8::1": false} {
		if r.Contains(netip.MustParseAddr(a)) != want {
			t.Errorf("Contains(%s) = %v, want %v", a, !want, want)
		}
	}
}

func TestAllocations_RoundTrip(t *testing.T) {
	all := []Allocation{{netip.MustParseAddr("192.0.2.7"), "office", Segment}, {netip.MustParseAddr("2001:db8::7"), "office-6", BGP}}
	if got := ParseAllocations(FormatAllocations(all)); !reflect.DeepEqual(got, all) {
		t.Errorf("got %v, want %v", got, all)
	}
	if got := ParseAllocations("nonsense, 192.0.2.7@a ,,"); len(got) != 1 || got[0].Pool != "a" {
		t.Errorf("got %v, want only the entry of pool a", got)
	}
	if got := ParseAllocations(""); got != nil {
		t.Errorf("empty annotation: got %v, want nil", got)
	}
}
