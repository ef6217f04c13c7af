package service

import (
	"slices"
	"testing"
	"testing/fstest"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
)

func TestReadBonds_FailoverTimes(t *testing.T) {
	interfaces := fstest.MapFS{"eth0/mtu": {}, "bonding_masters": {}}
	for bond, settings := range map[string]map[string]string{
		"arp":        {"slaves": "a b", "mode": "active-backup 1", "miimon": "0", "arp_interval": "1000"},
		"fast":       {"slaves": "a b", "mode": "802.3ad 4", "miimon": "100", "lacp_rate": "fast 1"},
		"mii":        {"slaves": "a b", "mode": "active-backup 1", "miimon": "100", "downdelay": "200", "lacp_rate": "slow 0"},
		"none":       {"slaves": "a b", "mode": "balance-rr 0", "miimon": "0", "arp_interval": "0"},
		"single":     {"slaves": "a", "mode": "802.3ad 4"},
		"slow":       {"slaves": "a b", "mode": "802.3ad 4", "miimon": "100", "lacp_rate": "slow 0"},
		"unreadable": {"mode": ""},
	} {
		for name, value := range settings {
			interfaces[bond+"/bonding/"+name] = &fstest.MapFile{Data: []byte(value + "\n")}
		}
	}
	want := []fencing.Bond{
		{Name: "arp", Failover: 3 * time.Second}, {Name: "fast", Failover: 3 * time.Second}, {Name: "mii", Failover: 300 * time.Millisecond},
		{Name: "none"}, {Name: "slow", Failover: 90 * time.Second, SlowLACP: true}, {Name: "unreadable"},
	}
	if got := readBonds(interfaces); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
