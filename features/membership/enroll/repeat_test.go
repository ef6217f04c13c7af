package enroll

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestInit_RepeatComparesTheGivenSettings(t *testing.T) {
	id := peer.Identity{Name: "a", Address: hostAddress, First: true, Cluster: peer.DefaultCluster()}
	must(t, InitOptions{}.checkRepeat(id), InitOptions{Name: "a", Advertise: hostAddress, Cluster: id.Cluster}.checkRepeat(id))
	for want, o := range map[string]InitOptions{
		"name is a, not b":    {Name: "b"},
		"address is":          {Config: peer.Config{AdvertiseAddress: "192.0.2.2"}},
		"virtual IP is unset": {Cluster: peer.Cluster{VIP: "192.0.2.10"}},
		"pod CIDR is":         {Cluster: peer.Cluster{ClusterCIDR: "10.1.0.0/16"}},
		"Service CIDR is":     {Cluster: peer.Cluster{ServiceCIDR: "10.2.0.0/16"}},
		"NodePort range is":   {Cluster: peer.Cluster{NodePortRange: "1-2"}},
		"not dual-stack":      {DualStack: true},
	} {
		if err := o.checkRepeat(id); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestJoin_RepeatNeedsTheSameClusterButNoValidToken(t *testing.T) {
	c := peer.Config{StateDir: t.TempDir()}
	id, err := InitOptions{Config: c}.found("a", netip.MustParseAddr(hostAddress), peer.DefaultCluster())
	must(t, err)
	cas, err := trustedCAs(c)
	must(t, err)
	for hash, want := range map[string]string{pki.HashCA(cas[0]): "<nil>", strings.Repeat("0", 64): "another cluster"} {
		token, err := pki.NewToken(pki.RolePeer, hash)
		must(t, err)
		if err := (JoinOptions{Config: c, Line: token.Word() + "@127.0.0.1:0"}).checkRepeat(t.Context(), id); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
