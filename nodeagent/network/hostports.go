package network

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-iptables/iptables"
)

// hostPortChain has one rule per sandbox with host ports. The rule's comment contains the sandbox ID.
const hostPortChain = "CNI-HOSTPORT-DNAT"

// restoreHostPorts reruns the portmap plugin for running pods whose rules are missing, and returns hints for failures.
// The runtime runs the plugin only once per pod, and every reload of firewalld or nftables.service flushes the rules.
func (n *Network) restoreHostPorts(ctx context.Context) (hints []string) {
	rules := map[family]func() (string, error){}
	for _, f := range families {
		rules[f] = sync.OnceValues(func() (string, error) { return hostPortRules(f) })
	}
	for _, s := range n.readCachedSandboxes("portMappings") {
		if s.NetworkName != cniName || len(s.CapabilityArgs.PortMappings) == 0 {
			continue
		}
		lacks := func(ip netip.Addr) bool {
			have, err := rules[familyOf(ip)]()
			return err == nil && !strings.Contains(have, s.ContainerID)
		}
		if a := s.attachment(); a.hostVeth != nil && slices.ContainsFunc(a.ips, lacks) {
			n.mended[s.ContainerID] = s
			if err := n.runPortmapPlugin(ctx, "ADD", s); err != nil {
				hints = append(hints, fmt.Sprintf("the hostPort rules of the pod at %s were removed and cannot be restored: %v: delete the pod so that it is recreated", a.ips[0], err))
			}
		}
	}
	return hints
}

// removeStaleHostPortRules removes the restored rules of sandboxes that no longer exist. Rules may have been restored while the
// runtime was tearing a sandbox down, and would block the port for the next pod.
func (n *Network) removeStaleHostPortRules(ctx context.Context) {
	maps.DeleteFunc(n.mended, func(_ string, s sandbox) bool {
		return s.attachment().hostVeth == nil && n.runPortmapPlugin(ctx, "DEL", s) == nil
	})
}

// hostPortRules lists the chain with the same iptables binary that portmap uses, whether legacy or nft.
func hostPortRules(f family) (string, error) {
	ipt, err := iptables.New(iptables.IPFamily(map[family]iptables.Protocol{ipv4: iptables.ProtocolIPv4, ipv6: iptables.ProtocolIPv6}[f]), iptables.Timeout(10))
	if err != nil {
		return "", err
	}
	if exists, err := ipt.ChainExists("nat", hostPortChain); !exists {
		return "", err
	}
	rules, err := ipt.List("nat", hostPortChain)
	return strings.Join(rules, "\n"), err
}

// runPortmapPlugin calls the plugin as the runtime did.
func (n *Network) runPortmapPlugin(ctx context.Context, command string, s sandbox) error {
	dir := slices.IndexFunc(n.cfg.CNIBinDirs, func(d string) bool { return missing([]string{d}, "portmap") == nil })
	if dir < 0 {
		return errors.New("the CNI plugin portmap is missing")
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
	cmd := exec.CommandContext(ctx, filepath.Join(n.cfg.CNIBinDirs[dir], "portmap"))
	cmd.Stdin, cmd.WaitDelay = bytes.NewReader(in), time.Second
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "CNI_COMMAND=" + command, "CNI_CONTAINERID=" + s.ContainerID,
		"CNI_NETNS=" + s.attachment().netnsPath, "CNI_IFNAME=eth0", "CNI_PATH=" + n.cfg.CNIBinDirs[dir]}
	if out, err := cmd.Output(); err != nil {
		return fmt.Errorf("portmap: %w: %s", err, strings.Join(strings.Fields(string(out)), " "))
	}
	return nil
}
