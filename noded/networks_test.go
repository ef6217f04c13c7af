package noded

import (
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
)

func TestANodeGuessesItsNetworksOnlyIfItWasNeverTold(t *testing.T) {
	paths, peers := bootstrap.Paths{Root: t.TempDir()}, []string{"192.0.2.1:6443"}
	told := networks.Default(networks.IPv4, networks.IPv6)
	silent := func() (networks.Networks, error) { return networks.Networks{}, errors.New("no peer") }
	if n, err := knownNetworks(paths, peers, silent); err != nil || !n.Equal(networks.Default(networks.IPv4)) {
		t.Errorf("never told: %v, %v", n, err)
	}
	if err := paths.KeepNetworks(told); err != nil {
		t.Fatal(err)
	}
	if n, err := knownNetworks(paths, peers, silent); err != nil || !n.Equal(told) {
		t.Errorf("told before: %v, %v", n, err)
	}
	if err := os.Truncate(paths.Networks(), 9); err != nil {
		t.Fatal(err)
	}
	if _, err := knownNetworks(paths, peers, silent); !says(err, paths.Networks()) {
		t.Errorf("a damaged note and no peer: %v", err)
	}
	if n, err := knownNetworks(paths, peers, func() (networks.Networks, error) { return told, nil }); err != nil || !n.Equal(told) {
		t.Errorf("a damaged note and a peer: %v, %v", n, err)
	}
}

func TestAHostAmidTheClustersNetworksIsTold(t *testing.T) {
	got := amid(networks.Default(networks.IPv4, networks.IPv6), []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("fd00:10:244::7")})
	if len(got) != 1 || !strings.Contains(got[0], "fd00:10:244::7") {
		t.Errorf("got %q", got)
	}
}
