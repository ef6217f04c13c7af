package network

import (
	"context"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestPodCIDR_ChangeRecreatesSandboxesWithOldAddresses(t *testing.T) {
	for name, families := range map[string][]family{"IPv4": ipv4Only, "IPv6": ipv6Only, "dual-stack": dualStack} {
		t.Run(name, func(t *testing.T) {
			s := siteConfig{podFamilies: families, hostFamilies: families, vxlan: VXLANAuto}.buildSite(t)
			a, b := s.hosts[0], s.hosts[1]
			notifications := 0
			a.net.cfg.OnOutdatedSandboxes = func() { notifications++ }

			a.number = 7
			a.assignPodCIDRs(families)
			a.sync()
			b.sync()
			replacement := a.addPod()
			a.sync()
			if !a.net.SandboxOutdated(a.pod.id()) || notifications != 1 {
				t.Errorf("got outdated %v and %d notifications for the old pod, want true and 1", a.net.SandboxOutdated(a.pod.id()), notifications)
			}
			if a.net.SandboxOutdated(replacement.id()) || b.net.SandboxOutdated(b.pod.id()) {
				t.Error("got an outdated sandbox inside its node's pod CIDR, want it kept")
			}
			b.pod.serveSourceAddress(":8080")
			for _, f := range families {
				replacement.expectSourceAddress(joinHostPort(b.pod.ip[f], 8080), replacement.ip[f])
			}

			a.restart(families)
			if !a.net.SandboxOutdated(a.pod.id()) {
				t.Error("got an old sandbox that stays after a restart of noded, want it recreated")
			}
		})
	}
}

// A restore can remove a Node's second pod CIDR until the leader assigns it again.
func TestPodCIDR_MissingSecondFamilyKeepsSandboxes(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	a := siteConfig{podFamilies: dualStack, hostFamilies: dualStack, vxlan: VXLANAuto}.buildSite(t).hosts[0]
	pods := []*pod{a.pod}
	for _, families := range [][]family{ipv4Only, dualStack} {
		a.assignPodCIDRs(families)
		a.sync()
		for _, p := range pods {
			if a.net.SandboxOutdated(p.id()) {
				t.Errorf("with pod CIDRs for %v: got an outdated sandbox with the addresses %v, want it kept", families, p.ip)
			}
		}
		pods = append(pods, a.addPod())
	}
}

func TestPodCIDR_UnconfirmedOrIneffectiveChangeKeepsSandboxes(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	a := newSite(t, VXLANAuto).hosts[0]
	expectKept := func(reason string) {
		t.Helper()
		a.expectHint("not restarted yet", reason)
		if a.net.SandboxOutdated(a.pod.id()) {
			t.Errorf("%s: got an outdated sandbox, want it kept", reason)
		}
	}
	unchanged, getNode := a.node(), a.net.cfg.GetNode
	a.sh("cd %s; cp %s 00-copy.conflist", a.cniConfDir, cniFile)
	a.number = 7
	a.assignPodCIDRs(ipv4Only)
	expectKept("00-copy.conflist")
	a.sh("cd %s; cp %s 00-copy.conflist", a.cniConfDir, cniFile)

	a.net.cfg.GetNode = func(context.Context) (*v1.Node, error) { return nil, context.DeadlineExceeded }
	expectKept("cannot confirm")
	a.net.cfg.GetNode = func(context.Context) (*v1.Node, error) { return unchanged, nil }
	expectKept("out of date")

	a.net.cfg.GetNode = getNode
	a.expectHint()
	if !a.net.SandboxOutdated(a.pod.id()) {
		t.Error("got a sandbox that stays after the change was confirmed, want it recreated")
	}
}
