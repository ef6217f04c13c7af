package network

import (
	"fmt"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestHostPortsThatOthersFlushComeBack(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := kind{pods: both, hosts: both}.site(t)
	a := s.hosts[0]
	before := a.addPod(8088) // its file stays, as after a reboot
	before.sh("ip link del eth0")
	p := a.addPod(8088)
	p.serve(":8080")
	for _, flush := range []string{"for t in iptables ip6tables; do $t -t nat -F; $t -t nat -X; done", "ip6tables -t nat -F"} {
		a.sh("%s", flush)
		a.hinted()
		a.do(func() error { a.net.dropHostPorts(t.Context()); return nil })
		for _, f := range both {
			s.out.expect(at(a.ip[f], 8088), hostIP(f, outside))
		}
	}
	a.sync()
	if rule := a.sh("iptables-save -c | grep -e --to-destination"); strings.HasPrefix(rule, "[0:0]") {
		t.Errorf("a turn without change wrote %s", rule)
	}
	p.sh("ip link del eth0") // the runtime was past portmap already
	a.do(func() error { a.net.dropHostPorts(t.Context()); return nil })
	if left := a.sh("iptables-save; ip6tables-save"); strings.Contains(left, "8088") {
		t.Errorf("rules are left:\n%s", left)
	}
}

func TestAPodsLinkIsFound(t *testing.T) {
	a := newSite(t, VXLANAuto).hosts[0]
	for _, p := range []*pod{a.pod, a.addPod()} {
		var l netlink.Link
		find := func() error { l = a.net.LinkOf(types.UID(p.id())); return nil }
		if a.do(find); l == nil || !strings.Contains(p.sh("ip link"), fmt.Sprintf("eth0@if%d:", l.Attrs().Index)) {
			t.Errorf("found %v", l)
		}
		p.sh("ip link del eth0")
		if a.do(find); l != nil {
			t.Errorf("of a pod that is gone: %v", l)
		}
	}
}
