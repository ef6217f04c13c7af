package main

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/features/upgrade"
)

func TestUpgradeBack_WarnsIfTheReleaseIgnoresDNSSettings(t *testing.T) {
	const settings = `{"upstreams": ["192.0.2.53"]}`
	for _, tc := range []struct {
		before, settings string
		wantWarning      bool
	}{{"0.1.0~2203", settings, true}, {"0.1.0~2203", "{}", false}, {"0.1.0~2600", settings, false}, {"", settings, false}} {
		daemon := &fakeDaemon{dnsSettings: tc.settings, plan: upgrade.Plan{Hosts: []upgrade.Host{{Before: upkeepapi.Versions{"noded": tc.before}}}}}
		if got := daemon.run(t, "upgrade back", "n\n"); strings.Contains(got.Stderr, "controld dns") != tc.wantWarning {
			t.Errorf("got %+v, want %+v", got, tc)
		}
	}
}
