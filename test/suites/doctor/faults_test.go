//go:build cluster

package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func TestDoctor_NamesEachFault(t *testing.T) {
	s := setUpSite(t)
	awaitHealthy(t)
	for _, test := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"Healthy", testHealthy},
		{"FullDisk", testFullDisk},
		{"SlowDisk", testSlowDisk},
		{"WrongClock", testWrongClock},
		{"CutCable", testCutCable},
		{"LostSecondLink", testLostSecondLink},
		{"MTUMismatch", testMTUMismatch},
		{"ForeignFirewallRule", testForeignFirewallRule},
		{"DeadUpstreamDNS", s.testDeadUpstreamDNS},
		{"BrokenWebhook", s.testBrokenWebhook},
		{"MissingImage", testMissingImage},
		{"OOMLoop", testOOMLoop},
		{"LostQuorum", testLostQuorum},
		{"RemainingProbes", testRemainingProbes},
		{"VirtualIP", testVirtualIP},
		{"Interrupted", testInterrupted},
	} {
		selected := false
		t.Run(test.name, func(t *testing.T) {
			selected = true
			test.run(t)
		})
		if selected {
			awaitHealthy(t)
		}
	}
}

// testHealthy runs the command on all peers at the same time.
func testHealthy(t *testing.T) {
	for _, out := range health.Map([]int{1, 2, 3}, func(host int) string { return fmt.Sprint(bed.Host(host).Try("controld doctor; echo exit code 0")) }) {
		if !strings.Contains(out, "No problems found.\nexit code 0") || strings.Contains(out, "Skipped:") {
			t.Errorf("got\n%s\nwant no findings and no skipped checks", out)
		}
	}
	for range 5 {
		testbed.Must(t, checkHealthy(diagnose(t, 1)))
	}
	expectPassed(t, expectFindings(t), health.CheckPodNetwork, 12) // There are six directions in two IP families.
}

func testFullDisk(t *testing.T) {
	inject(t, 3, `cd /var/lib/controld; mountpoint -q .; fallocate -l $(($(df -B1 --output=avail . | tail -n 1) - 1048576)) filler`, "rm -f /var/lib/controld/filler")
	expectFindings(t, finding{health.DiskFull, 3, "/var/lib/controld", "Free some space"})
}

func testSlowDisk(t *testing.T) {
	// This limits controld's writes per second to the loop device, with either cgroup version.
	const throttle = `mountpoint -q /var/lib/controld; device=$(mountpoint -d /var/lib/controld); cd /sys/fs/cgroup
if [ -d blkio ]; then echo "$device %s" >blkio/$(sed -n 's/.*:blkio://p' /proc/$(systemctl show -P MainPID controld)/cgroup)/blkio.throttle.write_iops_device
else echo "$device wiops=%s" >system.slice/controld.service/io.max; fi`
	inject(t, 3, fmt.Sprintf(throttle, "10", "10"), fmt.Sprintf(throttle, "0", "max"))
	expectFindings(t, finding{health.DiskSlow, 3, "/var/lib/controld", "SSD"})
}

// testWrongClock changes the clock of the peer that runs the command, which must not blame the other hosts.
func testWrongClock(t *testing.T) {
	t.Cleanup(func() { testbed.Must(t, bed.Fleet.SetClockOffset(context.Background(), 1, 0)) })
	testbed.Must(t, bed.Fleet.SetClockOffset(t.Context(), 1, -(3*time.Hour+30*time.Second)))
	expectFindings(t, finding{health.ClockOffset, 1, "the clock is 3h0m", "chronyc"}, finding{health.ClockOffset, 1, "behind", ""})
}

func testCutCable(t *testing.T) {
	t.Cleanup(func() { bed.Host(3).Heal(t) })
	bed.Host(3).Cut(t)
	report := expectFindings(t, finding{health.HostUnreachable, 3, bed.Host(3).Addr(), "cable"})
	expectPassed(t, report, health.CheckPodNetwork, 4)
	testbed.Must(t, checkFindings(diagnose(t, 3), []finding{{health.LinkDown, 3, "eth0", "cable"}}))
}

func testLostSecondLink(t *testing.T) {
	inject(t, onSwitch, "ip link set second down", "ip link set second up")
	expectFindings(t, finding{health.LinkDown, 2, "eth1", "cable"})
}

// testMTUMismatch lowers the MTU of a switch port, which no host can see in its own configuration.
func testMTUMismatch(t *testing.T) {
	for host := 1; host <= 3; host++ { // A virtual switch passes offloaded TCP segments of any size, unlike a real one.
		inject(t, host, "ip link set eth0 gso_max_segs 1", "ip link set eth0 gso_max_segs 65535")
	}
	setMTU := "ip link set v" + bed.Host(3).Name() + " mtu "
	inject(t, onSwitch, setMTU+"1400", setMTU+"1500")
	expectFindings(t, finding{health.MTUMismatch, 3, "pod MTU 1500", "switch ports"})
}

func addFirewallRule(t *testing.T, host int, family, hook, rule string) {
	t.Helper()
	inject(t, host, fmt.Sprintf("nft 'table %s site { chain filter { type filter hook %s priority 0; %s; }; }'", family, hook, rule), "nft delete table "+family+" site")
}

func testForeignFirewallRule(t *testing.T) {
	addFirewallRule(t, 2, "inet", "forward", "ip saddr 10.0.0.0/8 counter drop")
	const fix = "nft delete rule inet site filter handle 2"
	report := expectFindings(t, finding{health.PodTrafficBlocked, 2, bed.Host(1).Name() + ", " + bed.Host(3).Name(), "firewall"}, finding{health.FirewallRuleSuspected, 2, "dropped", fix})
	if strings.Contains(text(report), "INPUT") {
		t.Error("got a finding for the rule in INPUT, want none because it dropped nothing")
	}
	bed.Host(2).Run(t, fix)
	expectPassed(t, diagnose(t, 1), health.CheckPodNetwork, 12)
}

func (s *site) testDeadUpstreamDNS(t *testing.T) {
	s.dnsIsDead.Store(true)
	defer s.dnsIsDead.Store(false)
	report := expectFindings(t, finding{health.UpstreamDNSUnreachable, 0, bed.Cluster().Gateway(), "/etc/resolv.conf"})
	expectPassed(t, report, health.CheckClusterDNS, 3)
}

func (s *site) testBrokenWebhook(t *testing.T) {
	const fix = "kubectl delete validatingwebhookconfiguration/policy"
	s.webhookFails.Store(true)
	defer s.webhookFails.Store(false)
	expectFindings(t, finding{health.WebhookFailing, 0, "the policy database is corrupt", fix})

	const setReady = `kubectl -n shop patch endpointslice extension --type json -p '[{"op":"replace","path":"/endpoints/0/conditions/ready","value":%t}]'`
	inject(t, 1, fmt.Sprintf(setReady, false), fmt.Sprintf(setReady, true))
	expectFindings(t, finding{health.WebhookFailing, 0, "no endpoints", fix}, finding{health.AggregatedAPIFailing, 0, "v1.example.com", "kubectl delete apiservice"})
}

func createPod(t *testing.T, container string) {
	t.Helper()
	apply(t, "apiVersion: v1\nkind: Pod\nmetadata: {name: broken, namespace: shop}\nspec: {terminationGracePeriodSeconds: 0, containers: [{name: app, "+container+"}]}")
}

func testMissingImage(t *testing.T) {
	createPod(t, `image: "tripod.local/absent:1"`)
	bed.Host(1).Await(t, "kubectl -n shop get pod broken | grep ImagePull")
	expectFindings(t, finding{health.ImageUnavailable, 0, "tripod.local/absent:1", "controld supply add"})
}

func testOOMLoop(t *testing.T) {
	createPod(t, `image: "tripod.local/client:1", resources: {limits: {memory: 32Mi}}, command: [sh, -c, "sleep 1; exec dd if=/dev/zero of=/dev/null bs=96M count=1"]`)
	bed.Host(1).Await(t, `kubectl -n shop get pod broken -o 'jsonpath={range .status.containerStatuses[0]}{.restartCount} {.state.waiting.reason} {.lastState.terminated.reason}{end}' | grep '[2-9] CrashLoopBackOff OOMKilled'`)
	expectFindings(t, finding{health.OOMLoop, 0, "32Mi (pods: shop/broken)", "resources.limits.memory"})
}

func testLostQuorum(t *testing.T) {
	for _, host := range []int{2, 3} {
		inject(t, host, "systemctl stop controld", "systemctl start controld")
	}
	bed.Host(2).Run(t, "code=0; controld doctor || code=$?; [ $code = 4 ]")
	for _, step := range []string{"true", "systemctl restart controld"} { // After the restart, the peer has no API server.
		bed.Host(1).Run(t, step)
		bed.Host(1).Await(t, "controld status -o json | grep quorum-lost")
		report := expectFindings(t, finding{health.QuorumLost, 0, "quorum", "start controld"}, finding{health.DaemonUnreachable, 0, bed.Host(3).Addr(), "systemctl start controld"})
		expectPassed(t, report, health.CheckPodNetwork, 12)
		expectPassed(t, report, health.CheckClusterDNS, 3)
		expectPassed(t, report, health.CheckVolumes, 3)
	}
}

// testRemainingProbes breaks the paths that none of the twelve faults touches, to show that their probes can fail.
func testRemainingProbes(t *testing.T) {
	addFirewallRule(t, 1, "inet", "prerouting", `iifname "cni0" meta l4proto { tcp, udp } th dport { 53, 6443 } drop`)
	address := bed.Host(1).Run(t, "kubectl -n shop get service web -o 'jsonpath={.status.loadBalancer.ingress[0].ip}'")
	addFirewallRule(t, onSwitch, "bridge", "forward", "arp saddr ip "+address+" drop")
	inject(t, 2, "mount --bind /bin/false /sbin/mkfs.ext4", "umount /sbin/mkfs.ext4")
	inject(t, 3, "mount -t tmpfs -o ro none /etc/containerd/certs.d", "umount /etc/containerd/certs.d")
	expectFindings(t,
		finding{health.DNSLookupFailed, 1, "kubernetes.default", "port 53"},
		finding{health.ServiceUnreachable, 1, "default/kubernetes", "API port"},
		finding{health.LoadBalancerUnreachable, 0, "ARP or NDP requests get no answer", "controld why service"},
		finding{health.VolumeProbeFailed, 2, "mkfs.ext4", "dmesg"},
		finding{health.SupplyPullFailed, 3, "containerd cannot pull", "registry"})
}

func testVirtualIP(t *testing.T) {
	vip := bed.Fleet.VIP()
	for host := 1; host <= 3; host++ {
		addFirewallRule(t, host, "inet", "input", "ip daddr "+vip+" tcp dport 6443 drop")
	}
	expectFindings(t, finding{health.VIPUnreachable, 0, vip, "firewalls"})
	inject(t, onSwitch, "ip address add "+vip+"/32 dev br0", "ip address delete "+vip+"/32 dev br0")
	expectFindings(t, finding{health.VIPConflict, 0, vip, "Remove the address"})
}

func testInterrupted(t *testing.T) {
	const state = "ls /sys/class/net; grep -rl tripod-doctor /run/tripod-cni || true; find /var/lib/noded/disks -ignore_readdir_race -name '*tripod-doctor*'"
	addFirewallRule(t, 1, "inet", "forward", "udp dport 10262 drop") // The retries keep the probes running for seconds.
	before := bed.Host(1).Run(t, state)
	for _, interrupt := range []string{"kill -KILL $!", "kill -KILL $(systemctl show -P MainPID noded)"} {
		bed.Host(1).Run(t, "controld doctor >/dev/null 2>&1 &\ntimeout 30 sh -c 'until grep -rq tripod-doctor /run/tripod-cni; do sleep 0.05; done'\n"+interrupt+"; wait")
		poll.UntilEqual(t, doctor.SessionLifetime/2, "the probe is removed after "+interrupt, before, func() string { return bed.Host(1).Run(t, state) }, poll.Every(time.Second))
	}
}
