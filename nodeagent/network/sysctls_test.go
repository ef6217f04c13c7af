package network

import (
	"context"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func readSysctl(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("/proc/sys/" + strings.ReplaceAll(name, ".", "/"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(b))
}

// startNetwork runs a Network in the test process's namespace, with the node's address on a bridge named uplink.
func startNetwork(t *testing.T) {
	t.Helper()
	attrs := netlink.NewLinkAttrs()
	attrs.Name = "uplink"
	if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil {
		t.Fatal(err)
	}
	if err := bringLinkUp("uplink", "192.0.2.1/24"); err != nil {
		t.Fatal(err)
	}
	inf := informers.NewSharedInformerFactory(fake.NewClientset(), 0)
	n, err := New(Config{NodeName: "n1", NodeIPs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, ClusterCIDRs: prefixesForFamilies(dualStack, podNet), ServiceCIDRs: prefixesForFamilies(dualStack, serviceNet),
		CNIConfDir: t.TempDir(), resultsDir: t.TempDir(), Nodes: inf.Core().V1().Nodes()})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		inf.Shutdown()
		if err := Reset(t.TempDir()); err != nil {
			t.Error(err)
		}
		if l, err := netlink.LinkByName("uplink"); err == nil {
			_ = netlink.LinkDel(l)
		}
	})
}

func TestSysctls_RestoredAfterReset(t *testing.T) {
	startNetwork(t)
	want := map[string]string{
		"net.ipv4.ip_forward":                 "1",
		"net.ipv6.conf.all.forwarding":        "1",
		"net.ipv6.conf.uplink.accept_ra":      "2",
		"net.bridge.bridge-nf-call-ip6tables": "1",
		// These are kube-proxy's values, which let a half-closed connection wait for the response.
		"net.netfilter.nf_conntrack_tcp_timeout_close_wait":  "3600",
		"net.netfilter.nf_conntrack_tcp_timeout_established": "86400",
	}
	for name, value := range want {
		poll.Until(t, time.Minute, name+" to be "+value, func() bool { return readSysctl(t, name) == value })
	}
	// Reset the values, as `sysctl --system` does with a hardening configuration.
	for name, value := range map[string]string{"net.ipv4.ip_forward": "0", "net.ipv6.conf.uplink.accept_ra": "1", "net.bridge.bridge-nf-call-ip6tables": "0",
		"net.netfilter.nf_conntrack_tcp_timeout_close_wait": "60"} {
		if err := os.WriteFile("/proc/sys/"+strings.ReplaceAll(name, ".", "/"), []byte(value), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for name, value := range want {
		poll.Until(t, time.Minute, name+" to be "+value+" again", func() bool { return readSysctl(t, name) == value })
	}
}

func TestSysctls_IPv6BridgeFilterInIPv4Cluster(t *testing.T) {
	const file = "/proc/sys/net/bridge/bridge-nf-call-ip6tables"
	a := siteConfig{podFamilies: ipv4Only, hostFamilies: ipv4Only, beforeFirstSync: func(h *host) { h.sh("echo 0 >%s", file) }}.buildSite(t).hosts[0]
	if got := a.runCommand("cat", file); got != "1\n" {
		t.Errorf("%s is %q, want 1", file, got)
	}
}

func TestSysctls_ConntrackScalesWithCPUs(t *testing.T) {
	for cpus, entries := range map[int]string{1: "131072", 8: "262144", 256: "1048576"} {
		got := map[string]string{}
		for _, s := range baseSysctls(cpus) {
			got[s.Name] = s.Value
		}
		if got["net.netfilter.nf_conntrack_max"] != entries {
			t.Errorf("%d CPUs: got %v, want nf_conntrack_max %s", cpus, got, entries)
		}
	}
}
