package network

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-iptables/iptables"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// hostPortChain has one rule per sandbox with host ports. The rule's comment contains the sandbox ID.
const hostPortChain = "CNI-HOSTPORT-DNAT"

// markChain marks a connection to a host port for masquerading.
const markChain = "CNI-HOSTPORT-SETMARK"

// natRule stands for any rule with this target in a chain of the nat table.
type natRule struct{ chain, target string }

// sharedHostPortRules are the rules of the portmap plugin that all pods need.
var sharedHostPortRules = []natRule{
	{chain: "PREROUTING", target: hostPortChain},
	{chain: "OUTPUT", target: hostPortChain},
	{chain: "POSTROUTING", target: "CNI-HOSTPORT-MASQ"},
	{chain: "CNI-HOSTPORT-MASQ", target: "MASQUERADE"},
	{chain: markChain, target: "MARK"},
}

// hostPortRuleOwner matches the sandbox ID in the comment of a rule of the built-in network, as `iptables -S` quotes it.
var hostPortRuleOwner = regexp.MustCompile(`dnat name: \\"` + cniName + `\\" id: \\"([\w.-]+)\\"`)

// errNATTableUnreadable means that nft has written rules to the nat table that iptables cannot parse.
var errNATTableUnreadable = errors.New("iptables cannot read the nat table")

// syncHostPorts makes the rules of the portmap plugin match the running pods, and returns hints for failures. The runtime
// runs the plugin only once per pod, but a firewall's reload flushes the rules or replaces them with saved ones.
func (n *Network) syncHostPorts(ctx context.Context) (hints []string) {
	// A new sandbox gets its address lease, then its rules, and then its cache entry. They are read in the reverse order.
	sandboxes := n.hostPortSandboxes()
	n.hostPorts.setSandboxes(sandboxes)
	rules := map[family]string{}
	for _, cidr := range n.cfg.ClusterCIDRs {
		f := familyOf(cidr.Addr())
		switch listed, err := hostPortRules(f); {
		case err == nil:
			rules[f] = listed
		case errors.Is(err, errNATTableUnreadable):
			hints = append(hints, fmt.Sprintf("new pods with a hostPort cannot start: %v, probably because it was loaded from the output of `nft list ruleset`: "+
				"remove the table `%[2]s nat` from /etc/nftables.conf, and run `nft delete table %[2]s nat`", err, map[family]string{ipv4: "ip", ipv6: "ip6"}[f]))
		}
	}
	if err := n.removeOrphanedHostPorts(ctx, rules[ipv4]+rules[ipv6], sandboxes); err != nil {
		hints = append(hints, fmt.Sprintf("a hostPort may lead to a pod that no longer exists, and its rules cannot be removed: %v: "+
			"run `iptables -t nat -F %s`, and noded restores the rules of the running pods", err, hostPortChain))
	}
	return append(hints, n.restoreHostPorts(ctx, rules, sandboxes)...)
}

// hostPortSandboxes returns the cached sandboxes of the built-in network that have host ports.
func (n *Network) hostPortSandboxes() []sandbox {
	return slices.DeleteFunc(n.readCachedSandboxes("portMappings"), func(s sandbox) bool {
		return s.NetworkName != cniName || len(s.CapabilityArgs.PortMappings) == 0
	})
}

// removeOrphanedHostPorts removes the rules of sandboxes that do not exist, which would take precedence over those of
// newer pods. A sandbox that the runtime is still setting up has no cache entry yet, but already has an address lease.
func (n *Network) removeOrphanedHostPorts(ctx context.Context, rules string, sandboxes []sandbox) error {
	ids := sets.New[string]()
	for _, match := range hostPortRuleOwner.FindAllStringSubmatch(rules, -1) {
		ids.Insert(match[1])
	}
	leases := sync.OnceValues(n.readIPLeases)
	var errs []error
	for id := range ids {
		orphan := sandbox{ContainerID: id, NetworkName: cniName}
		if i := slices.IndexFunc(sandboxes, func(s sandbox) bool { return s.ContainerID == id }); i >= 0 {
			if sandboxes[i].attachment().hostVeth != nil {
				continue
			}
		} else if held, err := leases(); err != nil {
			return err
		} else if held.Has(orphan.ipLeaseContent()) {
			continue
		}
		// The plugin finds the rules by the ID, but does nothing unless it is given some mapping.
		orphan.CapabilityArgs.PortMappings = []json.RawMessage{[]byte(`{"hostPort": 1, "containerPort": 1, "protocol": "tcp"}`)}
		errs = append(errs, n.runPortmapPlugin(ctx, "DEL", orphan))
	}
	return errors.Join(errs...)
}

// readIPLeases returns the contents of host-local's lease files.
func (n *Network) readIPLeases() (sets.Set[string], error) {
	dir, leases := filepath.Join(n.cfg.ipamDir, cniName), sets.New[string]()
	files, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		leases.Insert(string(content))
	}
	return leases, nil
}

// restoreHostPorts reruns the portmap plugin for running pods whose rules have changed, and returns hints for failures.
func (n *Network) restoreHostPorts(ctx context.Context, rules map[family]string, sandboxes []sandbox) (hints []string) {
	n.hostPorts.podChains = map[family][]string{}
	sharedChecked := sets.New[family]() // The plugin restores the shared rules with those of any pod.
	for _, s := range sandboxes {
		a, broken := s.attachment(), false
		changedChains := map[family][]string{}
		for _, ip := range a.ips {
			f := familyOf(ip)
			listed, readable := rules[f]
			if a.hostVeth == nil || !readable {
				continue
			}
			chain := podChainOf(listed, s)
			if chain == "" {
				broken = true
				continue
			}
			n.hostPorts.podChains[f] = append(n.hostPorts.podChains[f], chain)
			mappings := s.portMappingsIn(f)
			if content := listNATChain(f, chain); content != nil && !slices.Equal(parsePodChain(content), wantedPodChain(ip, mappings)) &&
				!slices.Equal(content, n.repaired[s.ContainerID].pluginRules[f]) {
				changedChains[f] = content
			}
			broken = broken || len(changedChains) > 0 || lacksJump(listed, chain, mappings) || !sharedChecked.Has(f) && lacksSharedRule(f)
			sharedChecked.Insert(f)
		}
		if !broken {
			continue
		}
		if err := n.repairHostPorts(ctx, s, rules, changedChains); err != nil {
			hints = append(hints, fmt.Sprintf("the hostPort rules of the pod at %s were removed and cannot be restored: %v: delete the pod so that it is recreated", a.ips[0], err))
			continue
		}
		n.hostPorts.state = "" // Another flush before the next poll would look like no change.
	}
	return hints
}

// repairedSandbox is a sandbox whose host port rules noded has written again.
type repairedSandbox struct {
	sandbox
	// pluginRules has the pod's chain if a repair has reproduced it. The installed plugin then writes other rules than
	// wantedPodChain expects, and further repairs would only interrupt the traffic.
	pluginRules map[family][]string
}

// repairHostPorts reruns the plugin. It first empties the pod's chains that have changed, whose content changedChains has,
// because the plugin only appends what is missing, and the order matters.
func (n *Network) repairHostPorts(ctx context.Context, s sandbox, rules map[family]string, changedChains map[family][]string) error {
	if _, known := n.repaired[s.ContainerID]; !known {
		n.repaired[s.ContainerID] = repairedSandbox{sandbox: s, pluginRules: map[family][]string{}}
	}
	if _, err := n.portmapDir(); err != nil { // Without the plugin, the remaining rules are better than none.
		return err
	}
	for f := range changedChains {
		ipt, err := newIPTables(f)
		if err != nil {
			return err
		}
		if err := ipt.ClearChain("nat", podChainOf(rules[f], s)); err != nil {
			return err
		}
	}
	if err := n.runPortmapPlugin(ctx, "ADD", s); err != nil {
		return err
	}
	for f, before := range changedChains {
		if len(parsePodChain(before)) > 0 && slices.Equal(before, listNATChain(f, podChainOf(rules[f], s))) {
			n.repaired[s.ContainerID].pluginRules[f] = before
		}
	}
	return nil
}

// podChainOf finds a sandbox's own chain in the rules of hostPortChain. It returns "" if no rule jumps to it.
func podChainOf(rules string, s sandbox) string {
	for rule := range strings.Lines(rules) {
		if _, chain, found := strings.Cut(rule, " -j "); found && strings.Contains(rule, s.ContainerID) {
			return strings.TrimSpace(chain)
		}
	}
	return ""
}

// listNATChain returns nil for a chain that iptables cannot list. The plugin could not repair an unreadable chain, and a
// deleted chain shows as a missing jump to it.
func listNATChain(f family, chain string) []string {
	ipt, err := newIPTables(f)
	if err != nil {
		return nil
	}
	rules, err := ipt.List("nat", chain)
	if err != nil {
		return nil
	}
	return rules
}

// lacksSharedRule reports whether one of sharedHostPortRules is missing.
func lacksSharedRule(f family) bool {
	return slices.ContainsFunc(sharedHostPortRules, func(want natRule) bool {
		rules := listNATChain(f, want.chain)
		return rules != nil && !slices.ContainsFunc(rules, func(rule string) bool { return optionOf(rule, "-j") == want.target })
	})
}

// removeStaleHostPortRules removes the restored rules of sandboxes that no longer exist. Rules may have been restored while the
// runtime was tearing a sandbox down, and would block the port for the next pod.
func (n *Network) removeStaleHostPortRules(ctx context.Context) {
	maps.DeleteFunc(n.repaired, func(_ string, s repairedSandbox) bool {
		return s.attachment().hostVeth == nil && n.runPortmapPlugin(ctx, "DEL", s.sandbox) == nil
	})
}

// newIPTables uses the same iptables binary as portmap, whether legacy or nft.
func newIPTables(f family) (*iptables.IPTables, error) {
	protocol := map[family]iptables.Protocol{ipv4: iptables.ProtocolIPv4, ipv6: iptables.ProtocolIPv6}[f]
	return iptables.New(iptables.IPFamily(protocol), iptables.Timeout(10))
}

// hostPortRules lists hostPortChain.
func hostPortRules(f family) (string, error) {
	ipt, err := newIPTables(f)
	if err != nil {
		return "", err
	}
	rules, err := ipt.List("nat", hostPortChain)
	if failure, ok := errors.AsType[*iptables.Error](err); ok && failure.ExitStatus() == 1 {
		// iptables 1.8.9 also calls a chain incompatible if it does not exist.
		if count, _ := netrules.CountRules(f, "nat", hostPortChain); count > 0 && !failure.IsNotExist() {
			return "", errNATTableUnreadable
		}
		return "", nil
	}
	// nft does not save the comments, which say whose rules these are.
	if slices.ContainsFunc(rules, func(rule string) bool {
		return strings.Contains(rule, "-j CNI-DN-") && !strings.Contains(rule, "dnat name:")
	}) {
		return "", errNATTableUnreadable
	}
	return strings.Join(rules, "\n"), err
}

// portmapDir returns the directory that has the plugin.
func (n *Network) portmapDir() (string, error) {
	i := slices.IndexFunc(n.cfg.CNIBinDirs, func(d string) bool { return missing([]string{d}, "portmap") == nil })
	if i < 0 {
		return "", errors.New("the CNI plugin portmap is missing")
	}
	return n.cfg.CNIBinDirs[i], nil
}

// runPortmapPlugin calls the plugin as the runtime did.
func (n *Network) runPortmapPlugin(ctx context.Context, command string, s sandbox) error {
	dir, err := n.portmapDir()
	if err != nil {
		return err
	}
	conf := portmapConfig()
	maps.Copy(conf, map[string]any{"cniVersion": cniVersion, "name": s.NetworkName,
		"runtimeConfig": map[string]any{"portMappings": s.CapabilityArgs.PortMappings}})
	if command == "ADD" { // DEL needs no result, and would reject one with another network's CNI version.
		conf["prevResult"] = s.Result
	}
	in, err := json.Marshal(conf)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "portmap"))
	cmd.Stdin, cmd.WaitDelay = bytes.NewReader(in), time.Second
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CNI_COMMAND=" + command, "CNI_CONTAINERID=" + s.ContainerID,
		"CNI_NETNS=" + s.attachment().netnsPath, "CNI_IFNAME=eth0", "CNI_PATH=" + dir}
	if out, err := cmd.Output(); err != nil {
		return fmt.Errorf("portmap: %w: %s", err, strings.Join(strings.Fields(string(out)), " "))
	}
	return nil
}
