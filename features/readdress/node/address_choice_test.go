package node

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/client-go/util/cert"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/testsupport/testlink"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestNodeIP_FollowsTheRouteToThePeer(t *testing.T) {
	const twoSubnets = "add 198.51.100.7/24 203.0.113.17/24"
	for _, c := range []struct{ name, script, registered, want string }{
		{"two subnets", twoSubnets, "", "203.0.113.17"},
		{"an upgrade keeps the registered address", twoSubnets, "198.51.100.7", "198.51.100.7"},
		{"the registered address is gone", twoSubnets, "198.51.100.8", "203.0.113.17"},
		{"the peer is a virtual IP on this host", twoSubnets + " 203.0.113.11/32", "", "203.0.113.17"},
		{"the route names its source", "add 203.0.113.17/24 203.0.113.18/24; ip route add 203.0.113.11 dev test0 src 203.0.113.18", "", "203.0.113.18"},
		{"only a /32", "add 198.51.100.7/32; ip route add 203.0.113.11 dev test0", "", "198.51.100.7"},
		{"a /32 on lo", "ip address add 198.51.100.7/32 dev lo; ip route add 203.0.113.11 dev test0 src 198.51.100.7", "", "198.51.100.7"},
	} {
		t.Run(c.name, func(t *testing.T) {
			testlink.Configure(t, c.script)
			cfg := config.Config{StateDir: t.TempDir()}
			if c.registered != "" {
				file := bootstrap.Paths{Root: cfg.StateDir}.ServingCert()
				chain, key, err := cert.GenerateSelfSignedCertKey("node", []net.IP{net.ParseIP(c.registered)}, nil)
				if err := errors.Join(err, os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, append(chain, key...), 0o600)); err != nil {
					t.Fatal(err)
				}
			}
			if got, err := nodeIPs(cfg, networks.Default(networks.IPv4), []string{"203.0.113.11:6443"}); err != nil || got[0].String() != c.want {
				t.Errorf("got %v and %v, want %s", got, err, c.want)
			}
		})
	}
}

func TestReplacementAddress_SingleAddressMustBeOutsideTheOldSubnet(t *testing.T) {
	old := netip.MustParsePrefix("203.0.113.17/24")
	for address, want := range map[string]bool{"198.51.100.7": true, "203.0.113.200": false} {
		t.Run(address, func(t *testing.T) {
			testlink.Configure(t, "add "+address+"/32; ip route add 203.0.113.11 dev test0")
			if got := replacementAddress(config.Config{}, old.Addr(), old, []string{"203.0.113.11:6443"}); got.IsValid() != want {
				t.Errorf("got %v, want a replacement: %v", got, want)
			}
		})
	}
}
