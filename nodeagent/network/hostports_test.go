package network

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestHostPorts_RestoredAfterFlush(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t)
	a := s.hosts[0]
	before := a.addPod(8088) // This pod's CNI result stays behind, as after a reboot.
	before.sh("ip link del eth0")
	p := a.addPod(8088)
	p.serveSourceAddress(":8080")
	for _, flush := range []string{"for t in iptables ip6tables; do $t -t nat -F; $t -t nat -X; done", "ip6tables -t nat -F"} {
		a.sh("%s", flush)
		a.expectHint()
		a.mustRunInside(func() error { a.net.removeStaleHostPortRules(t.Context()); return nil })
		for _, f := range dualStack {
			s.externalHost.expectSourceAddress(joinHostPort(a.ip[f], 8088), hostIP(f, externalHostNumber))
		}
	}
	a.sync()
	if rule := a.sh("iptables-save -c | grep -e --to-destination"); strings.HasPrefix(rule, "[0:0]") {
		t.Errorf("a sync without changes rewrote %s", rule)
	}
	p.sh("ip link del eth0") // Simulate a teardown that had already run portmap.
	a.mustRunInside(func() error { a.net.removeStaleHostPortRules(t.Context()); return nil })
	if left := a.sh("iptables-save; ip6tables-save"); strings.Contains(left, "8088") {
		t.Errorf("rules are left:\n%s", left)
	}
}

func TestHostPorts_SurviveSavedRules(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t)
	a, saved := s.hosts[0], t.TempDir()
	old := a.addPod(8088)
	starting := a.addPod(8089) // The runtime has not written this pod's cache entry yet.
	starting.serveSourceAddress(":8080")
	removeFile(t, a.cniResultFile(cniName, starting))
	a.sh("for t in iptables ip6tables; do $t-save >%s/$t; done", saved)
	a.mustRunInside(func() error { return a.runCNIPlugins("DEL", old) })
	a.addPod(8088).serveSourceAddress(":8080")
	a.sh("for t in iptables ip6tables; do $t-restore %s/$t; done", saved)
	a.expectHint()
	for _, f := range dualStack {
		for _, port := range []int{8088, 8089} {
			s.externalHost.expectSourceAddress(joinHostPort(a.ip[f], port), hostIP(f, externalHostNumber))
		}
	}
}

func TestHostPorts_UnreadableTableIsReportedWithItsFix(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	a.addPod(8088).serveSourceAddress(":8080")
	a.sh("nft list table ip nat >%[1]s/nat; nft delete table ip nat; nft -f %[1]s/nat", t.TempDir())
	a.expectHint("iptables cannot read the nat table", "nft delete table ip nat")
	a.sh("nft delete table ip nat")
	a.expectHint()
	s.externalHost.expectSourceAddress(joinHostPort(a.ip[ipv4], 8088), hostIP(ipv4, externalHostNumber))
}

func TestLinkOf_ReturnsHostVethOfPod(t *testing.T) {
	a := newSite(t, VXLANAuto).hosts[0]
	for _, p := range []*pod{a.pod, a.addPod()} {
		var l netlink.Link
		find := func() error { l = a.net.LinkOf(types.UID(p.id())); return nil }
		if a.mustRunInside(find); l == nil || !strings.Contains(p.sh("ip link"), fmt.Sprintf("eth0@if%d:", l.Attrs().Index)) {
			t.Errorf("LinkOf = %v, want the pod's veth peer", l)
		}
		p.sh("ip link del eth0")
		if a.mustRunInside(find); l != nil {
			t.Errorf("LinkOf of a deleted pod = %v, want nil", l)
		}
	}
}
