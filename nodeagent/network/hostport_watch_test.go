package network

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// pollHostPorts does what Run does at each tick, and reports whether that led to a sync.
func (h *host) pollHostPorts() (synced bool) {
	h.t.Helper()
	h.mustRunInside(func() error { synced = h.net.hostPortsChanged(); return nil })
	if synced {
		h.sync()
	}
	return synced
}

// settlesHostPorts reports whether the polls stop causing syncs.
func (h *host) settlesHostPorts() bool {
	h.t.Helper()
	for range 4 {
		if !h.pollHostPorts() {
			return true
		}
	}
	return false
}

// portmapRules returns the plugin's rules of one family in a fixed order. A pod's own chain keeps its order, which matters.
func (h *host) portmapRules(f family) []string {
	h.t.Helper()
	rules := strings.Split(h.sh("%s -t nat -S", iptablesCommand[f]), "\n")
	rules = slices.DeleteFunc(rules, func(rule string) bool { return !strings.Contains(rule, "CNI-") })
	sortKey := func(rule string) string {
		if strings.HasPrefix(rule, "-A CNI-DN-") {
			return strings.Join(strings.Fields(rule)[:2], " ")
		}
		return rule
	}
	slices.SortStableFunc(rules, func(a, b string) int { return strings.Compare(sortKey(a), sortKey(b)) })
	return rules
}

// ruleChanges returns the arguments of iptables for each flush, each deletion of one rule, and a foreign rule in the pod's chain.
func ruleChanges(rules []string) (flushes, edits []string) {
	flushes = []string{"-F", "-F PREROUTING", "-F OUTPUT", "-F POSTROUTING"}
	for _, rule := range rules {
		if deleted, found := strings.CutPrefix(rule, "-A "); found {
			edits = append(edits, "-D "+deleted)
		}
		if chain, found := strings.CutPrefix(rule, "-N "); found {
			flushes = append(flushes, "-F "+chain)
			if strings.HasPrefix(chain, "CNI-DN-") {
				edits = append(edits, "-I "+chain+" -j RETURN")
			}
		}
	}
	return flushes, edits
}

// useIPTables selects the variant for this process, as update-alternatives does for a host.
func useIPTables(t *testing.T, variant string) {
	prerequisite.Programs(t, "iptables-"+variant)
	dir := t.TempDir()
	for _, command := range iptablesCommand {
		program, err := exec.LookPath(command + "-" + variant)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(program, filepath.Join(dir, command)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestProperty_HostPortRulesReturnAtTheNextPoll_NFT(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	checkHostPortRulesReturn(t, "nft")
}

func TestProperty_HostPortRulesReturnAtTheNextPoll_Legacy(t *testing.T) {
	prerequisite.Root(t) // iptables-legacy locks a file in /run.
	prerequisite.File(t, "/proc/net/ip6_tables_names")
	if nettest.ParallelProcess(t) {
		return
	}
	checkHostPortRulesReturn(t, "legacy")
}

func checkHostPortRulesReturn(t *testing.T, variant string) {
	useIPTables(t, variant)
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t)
	a := s.hosts[0]
	a.pollHostPorts()
	p := &pod{netNS: newNetNS(t), portMappings: []any{
		map[string]any{"HostPort": 8088, "ContainerPort": 8080, "Protocol": "tcp"},
		map[string]any{"HostPort": 8089, "ContainerPort": 8081, "Protocol": "tcp", "HostIP": a.ip[ipv4]},
		map[string]any{"HostPort": 8088, "ContainerPort": 8082, "Protocol": "udp"},
	}}
	a.mustRunInside(func() error { return a.runCNIPlugins("ADD", p) })
	p.serveSourceAddress(":8080")
	want := map[family][]string{ipv4: a.portmapRules(ipv4), ipv6: a.portmapRules(ipv6)}
	changeAndPoll := func(f family, change string) error {
		a.sh("%s -t nat %s", iptablesCommand[f], change)
		a.pollHostPorts()
		if got := a.portmapRules(f); !slices.Equal(got, want[f]) {
			return fmt.Errorf("after %s %s: got the rules\n%s\nwant\n%s", iptablesCommand[f], change, strings.Join(got, "\n"), strings.Join(want[f], "\n"))
		}
		return nil
	}
	// No poll has seen the rules before the first flush, nor those that return between the two flushes.
	for range 2 {
		if err := changeAndPoll(ipv4, "-F PREROUTING"); err != nil {
			t.Fatal(err)
		}
	}
	property.Check(t, 20, func(t *rapid.T) {
		if rapid.Bool().Draw(t, "idle before") && !a.settlesHostPorts() {
			t.Fatal("polls keep causing syncs without a change")
		}
		f := rapid.SampledFrom(dualStack).Draw(t, "family")
		flushes, edits := ruleChanges(want[f])
		if err := changeAndPoll(f, rapid.OneOf(rapid.SampledFrom(edits), rapid.SampledFrom(flushes)).Draw(t, "change")); err != nil {
			t.Fatal(err)
		}
	})
	for _, f := range dualStack {
		s.externalHost.expectSourceAddress(joinHostPort(a.ip[f], 8088), hostIP(f, externalHostNumber))
	}
}

// The plugin leaves such a pod's chain empty in the other family.
func TestHostPorts_BoundToOneFamilyNeedNoRepair(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	a := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t).hosts[0]
	for i, hostIP := range []string{a.ip[ipv4], "::", ""} {
		mapping := map[string]any{"HostPort": 8088 + i, "ContainerPort": 8080, "Protocol": "tcp", "HostIP": hostIP}
		p := &pod{netNS: newNetNS(t), portMappings: []any{mapping}}
		a.mustRunInside(func() error { return a.runCNIPlugins("ADD", p) })
	}
	if settled := a.settlesHostPorts(); !settled || len(a.net.repaired) > 0 {
		t.Errorf("got settled %t and %d repaired pods, want true and 0", settled, len(a.net.repaired))
	}
}

// The number of rules stays the same, so only the periodic sync finds this change.
func TestHostPorts_ReplacedRuleReturnsAtTheNextSync(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	a := newSite(t, VXLANAuto).hosts[0]
	a.addPod(8088)
	want := a.portmapRules(ipv4)
	chain := optionOf(a.sh("iptables -t nat -S %s 1", hostPortChain), "-j")
	a.sh("iptables -t nat -R %s 3 -p tcp --dport 8088 -j DNAT --to-destination 10.244.0.99:8080", strings.TrimSpace(chain))
	a.sync()
	if got := a.portmapRules(ipv4); !slices.Equal(got, want) {
		t.Errorf("got the rules %q, want %q", got, want)
	}
}
