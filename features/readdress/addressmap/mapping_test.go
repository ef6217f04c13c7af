package addressmap

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func mustParse(t *testing.T, rules string) Mapping {
	t.Helper()
	m, err := Parse(strings.Fields(rules))
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestParse_RefusesBadRules(t *testing.T) {
	for rules, want := range map[string]string{
		"":                                    "1 to 1000",
		strings.Repeat("a=b ", MaxRules+1):    "1 to 1000",
		"10.0.0.1":                            "write OLD=NEW",
		"host1=10.0.0.1":                      "invalid IP address",
		"10.0.0.1=127.0.0.1":                  "not a routable",
		"10.0.0.1=fd00::1":                    "IP family",
		"10.0.0.0/24=10.1.0.0/25":             "differ in size",
		"10.0.0.13/24=10.1.0.23/24":           "ambiguous",
		"10.0.0.1=10.0.0.1":                   "overlaps",
		"10.0.0.1=10.0.0.2 10.0.0.2=10.0.0.1": "swap",
		"10.0.0.1=10.0.0.2 10.0.0.1=10.0.0.3": "contradict",
		"10.0.0.1-10.0.0.5=10.1.0.1-10.1.0.5 10.0.0.4/30=10.2.0.0/30": "contradict",
	} {
		if _, err := Parse(strings.Fields(rules)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want an error with %q", rules, err, want)
		}
	}
}

func TestTranslate_NarrowestRuleWins(t *testing.T) {
	m := mustParse(t, "10.0.0.0/24=10.1.0.0/24 10.0.0.10=10.1.0.5 10.0.0.96-10.0.0.120=10.2.0.250-10.2.1.18 fd00:1::/64=fd00:2::/64")
	for text, want := range map[string]string{
		"10.0.0.11": "10.1.0.11", "10.0.0.10": "10.1.0.5", "10.0.0.110": "10.2.1.8", "fd00:1::a:b": "fd00:2::a:b",
		"10.0.0.128/28": "10.1.0.128/28", "10.0.0.96/30": "10.2.0.250-10.2.0.253", "10.0.0.200-10.0.0.219": "10.1.0.200-10.1.0.219",
		"10.0.0.0/16": "10.0.0.0/16", "10.9.0.1": "10.9.0.1", "none": "none", "": "",
	} {
		if got := m.Translate(text); got != want || m.Translate(got) != want {
			t.Errorf("%q: got %q and then %q, want %q both times", text, got, m.Translate(got), want)
		}
	}
	var decoded Mapping
	if text, err := json.Marshal(m); err != nil || json.Unmarshal(text, &decoded) != nil || !slices.Equal(decoded, m) {
		t.Errorf("got %v, %v after a JSON round trip, want %v", decoded, err, m)
	}
}

func TestResolve_FollowsMappingsToACurrentAddress(t *testing.T) {
	mappings := []Mapping{mustParse(t, "10.0.0.0/24=10.1.0.0/24"), mustParse(t, "10.1.0.0/24=10.2.0.0/24")}
	for current, want := range map[string]string{"10.0.0.7": "10.0.0.7", "10.1.0.7": "10.1.0.7", "10.2.0.7": "10.2.0.7", "10.9.0.7": "10.0.0.7"} {
		if got := Resolve(mappings, "10.0.0.7", []netip.Addr{netip.MustParseAddr(current)}); got != want {
			t.Errorf("host with %s: got %s, want %s", current, got, want)
		}
	}
}
