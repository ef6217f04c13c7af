package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/supply"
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
