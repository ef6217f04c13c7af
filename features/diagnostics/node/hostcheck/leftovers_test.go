package hostcheck

import (
	"net/netip"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) { nettest.Main(m) }

// newLeftovers returns the check, and a shell whose working directory is the root of the check's files.
func newLeftovers(t *testing.T) (l NetworkLeftovers, sh func(string)) {
	prerequisite.Programs(t, "ip", "nft", "iptables-nft", "iptables-legacy")
	l = NetworkLeftovers{Host: Host{Root: t.TempDir()},
		PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, ServiceCIDRs: []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16")}}
	l.Config.Network.CNIConfDir = "/"
	return l, func(script string) {
		t.Helper()
		cmd := exec.Command("sh", "-ec", "export XTABLES_LOCKFILE=lock; "+script)
		cmd.Dir = l.Host.Root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
}

func expectLeftover(t *testing.T, l NetworkLeftovers, want string) string {
	t.Helper()
	got := l.Check(t.Context()).Strings()
	text := strings.Join(got, "")
	if len(got) != min(len(want), 1) || !strings.Contains(text, want) {
		t.Fatalf("joined=%v: got %q, want %q", l.Joined, got, want)
	}
	return text
}

func TestNetworkLeftovers_PrintedCommandRemovesThem(t *testing.T) {
	for name, tc := range map[string]struct{ script, beforeJoin, afterJoin string }{
		"nftables":    {"nft add table ip kube-proxy; nft add table ip6 kube-proxy", "kube-proxy", "kube-proxy"},
		"iptables":    {"chain iptables-nft nat KUBE-SERVICES; ip link add kube-ipvs0 type bridge", "kube-proxy", ""},
		"legacy":      {"chain iptables-legacy nat KUBE-SERVICES", "kube-proxy", "kube-proxy"},
		"flannel":     {"chain iptables-nft nat FLANNEL-POSTRTG; ip link add flannel.1 type bridge", "flannel", "flannel"},
		"calico":      {"chain ip6tables-nft filter cali-FORWARD; chain iptables-nft filter cali-FORWARD", "calico", "calico"},
		"kube-router": {"chain iptables-nft filter KUBE-ROUTER-FORWARD", "kube-router", "kube-router"},
		"bridge":      {"ip link add cni0 type bridge", "cni0", ""},
		"routes":      {"ip route add blackhole 10.244.3.0/26 proto 12", "ip route flush", ""},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "legacy" {
				prerequisite.File(t, "/proc/net/ip_tables_names")
			}
			l, sh := newLeftovers(t)
			sh(`chain() { $1 -t $2 -N $3; $1 -t $2 -A OUTPUT -j $3; }; iptables-nft -A INPUT -m comment --comment shop/mexicali-KUBE-FLANNEL-:http -j DROP; ` + tc.script)
			l.Joined = true
			expectLeftover(t, l, tc.afterJoin)
			l.Joined = false
			intended := l
			intended.Config.Proxy.Mode, intended.Config.Network.Mode = "none", "none"
			expectLeftover(t, intended, "")
			sh(strings.Split(expectLeftover(t, l, tc.beforeJoin), "`")[1])
			expectLeftover(t, l, "")
			sh("iptables-nft -D INPUT -m comment --comment shop/mexicali-KUBE-FLANNEL-:http -j DROP") // The operator's rule must still exist.
		})
	}
}

func TestNetworks_DockerBridgeInsideThePodCIDR(t *testing.T) {
	l, sh := newLeftovers(t)
	for link, want := range map[string]health.Status{"docker0": health.StatusFailed, "cni0": health.StatusOK} {
		sh("ip link add " + link + " type bridge; ip address add 10.244.0.1/24 dev " + link)
		if got := preflight.Networks(l.PodCIDRs, "choose another CIDR"); got.Status != want {
			t.Errorf("%s: got %v, want %v", link, got, want)
		}
		sh("ip link delete " + link)
	}
}

func TestNetworkLeftovers_IgnoresACNIInUse(t *testing.T) {
	l, sh := newLeftovers(t)
	l.Joined = true
	sh(`ip link add flannel.1 type bridge; echo '{"type": "flannel"}' >10.conf`)
	defer sh("ip link delete flannel.1")
	expectLeftover(t, l, "")
	sh("mv 10.conf 10.conf.bak")
	expectLeftover(t, l, "flannel")
	sh("mkdir -p proc/7; echo flanneld >proc/7/comm")
	expectLeftover(t, l, "")
}

func TestNetworkLeftovers_OnlyVirtualServersOnClusterIPs(t *testing.T) {
	l, sh := newLeftovers(t)
	l.Joined = true
	sh(`mkdir -p proc/thread-self/net; printf 'Prot LocalAddress:Port\nTCP  C0000201:0050 rr\nUDP  0A60000A:0035 rr\n  -> 0AF40002:0035 Masq\n' >proc/thread-self/net/ip_vs`)
	expectLeftover(t, l, "`ipvsadm -D --udp-service 10.96.0.10:53`")
	l.Config.Proxy.Mode = "ipvs"
	expectLeftover(t, l, "")
}

func TestFilterCommand_KubeProxyKeepsKubeRouterRules(t *testing.T) {
	pattern := regexp.MustCompile(strings.Split(kubeProxy.filterCommand("iptables-legacy"), "'")[1])
	for chains, want := range map[string]bool{
		"SERVICES EXTERNAL-SERVICES SVC-A SEP-A FW-A NODEPORTS NODE-PORT POSTROUTING MARK-MASQ FORWARD PROXY-CANARY": true,
		"ROUTER-FORWARD ROUTER-SERVICES POD-FW-A NWPLCY-DEFAULT":                                                     false,
	} {
		for chain := range strings.FieldsSeq(chains) {
			for _, line := range []string{":KUBE-" + chain + " - [0:0]", "-A KUBE-" + chain + " -j DROP", "-A FORWARD -j KUBE-" + chain} {
				if got := pattern.MatchString(line); got != want {
					t.Errorf("%s: removed is %t, want %t", line, got, want)
				}
			}
		}
	}
}

func TestNetworkLeftovers_CiliumsProgramsWithoutItsInterfaces(t *testing.T) {
	l, sh := newLeftovers(t)
	l.Joined = true
	sh("mkdir -p sys/fs/bpf/cilium/socketlb")
	expectLeftover(t, l, "cilium has left eBPF programs")
	sh("echo cilium-cni >05-cilium.conflist")
	expectLeftover(t, l, "")
}
