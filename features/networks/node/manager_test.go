package node

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
)

func TestKnownNetworks_DefaultsOnlyWithoutFile(t *testing.T) {
	paths, peers := bootstrap.Paths{Root: t.TempDir()}, []string{"192.0.2.1:6443"}
	dualStack := networks.Default(networks.IPv4, networks.IPv6)
	unreachable := func() (networks.Networks, error) { return networks.Networks{}, errors.New("no peer") }
	if n, err := Known(paths, peers, unreachable); err != nil || !n.Equal(networks.Default(networks.IPv4)) {
		t.Errorf("no file: got %v, %v, want the IPv4 defaults", n, err)
	}
	if err := paths.SaveNetworks(dualStack); err != nil {
		t.Fatal(err)
	}
	if n, err := Known(paths, peers, unreachable); err != nil || !n.Equal(dualStack) {
		t.Errorf("saved file: got %v, %v, want the saved CIDRs", n, err)
	}
	if err := os.Truncate(paths.Networks(), 9); err != nil {
		t.Fatal(err)
	}
	if _, err := Known(paths, peers, unreachable); err == nil || !strings.Contains(err.Error(), paths.Networks()) {
		t.Errorf("damaged file and no peer: got %v, want an error that names the file", err)
	}
	if n, err := Known(paths, peers, func() (networks.Networks, error) { return dualStack, nil }); err != nil || !n.Equal(dualStack) {
		t.Errorf("damaged file and a peer: got %v, %v, want the peer's CIDRs", n, err)
	}
}

func TestAddressConflicts_HostInPodCIDR(t *testing.T) {
	got := addressConflicts(networks.Default(networks.IPv4, networks.IPv6), []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("fd00:10:244::7")})
	if len(got) != 1 || !strings.Contains(got[0], "fd00:10:244::7") {
		t.Errorf("got %q, want one conflict, for fd00:10:244::7", got)
	}
}

func TestPodNetworkWarnings_OnlyForAPartOfTheClusterNetwork(t *testing.T) {
	for cidrs, want := range map[string]int{"10.244.0.0/16": 0, "10.240.0.0/12": 1, "192.168.0.0/16": 0, "fd00::/48": 0} {
		cluster, err := networks.ParseRanges(cidrs)
		if got := PodNetworkWarnings(networks.Default(networks.IPv4).Pods, cluster); len(got) != want || err != nil {
			t.Errorf("%s: got %q, %v; want %d warnings", cidrs, got, err, want)
		}
	}
}
