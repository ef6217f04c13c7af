package network

import (
	"testing"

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
