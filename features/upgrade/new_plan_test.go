package upgrade

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/supply"
)

func TestNewPlan_LeavesFIPSOnlyOnRequest(t *testing.T) {
	for _, c := range []struct {
		installed, newest string
		request           Request
		refused           bool
	}{
		{"1+fips", "2", Request{}, true},
		{"1+fips", "2", Request{Check: true}, true},
		{"1+fips", "2", Request{To: "2"}, false},
		{"1+fips", "2", Request{System: true}, false},
		{"1+fips", "2", Request{Skip: []string{"a"}}, false},
		{"1+fips", "2+fips", Request{}, false},
		{"1", "2+fips", Request{}, false},
	} {
		catalog := &supply.Catalog{Packages: 1, Items: map[string]supply.Item{"": {Name: "controld_" + c.newest + "_amd64", Control: "Package: controld\n"}}}
		_, err := newPlan("id", c.request, []Member{{Host: Host{Role: Node, Name: "a"}, Package: c.installed}}, catalog)
		if (err != nil) != c.refused || c.refused && !strings.Contains(fmt.Sprint(err), "not a FIPS build") {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestRememberRollback_NeedsTheVersionToInstallItAgain(t *testing.T) {
	rollback := Plan{ID: "1-back", Request: Request{To: "2"}, Back: true, Stage: Done}
	next := func(previous Plan, q Request, highest string) (Plan, error) {
		p := Plan{Request: q}
		if !q.System {
			p.To = cmp.Or(q.To, highest)
		}
		return p.rememberRollback(previous, q)
	}
	for _, between := range []Request{{Check: true}, {System: true}} {
		previous, err := next(rollback, between, "2")
		must(t, err)
		for _, previous := range []Plan{rollback, previous} {
			if _, err := next(previous, Request{}, "2"); !strings.Contains(fmt.Sprint(err), "--to 2") {
				t.Errorf("after %+v: got %v, want a refusal", previous, err)
			}
		}
	}
	_, err := next(rollback, Request{}, "3")
	must(t, err)
	named, err := next(rollback, Request{To: "2"}, "2")
	must(t, err)
	_, err = next(named, Request{}, "2")
	must(t, err)
}
