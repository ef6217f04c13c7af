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

// hostPortChain has a rule for each sandbox with host ports, whose comment names it.
const hostPortChain = "CNI-HOSTPORT-DNAT"

// mendHostPorts has the plugin portmap write the rules of running pods again where they are gone: the runtime asks it
// once in a pod's life, and each reload of firewalld or nftables.service flushes them. It returns hints.
func (n *Network) mendHostPorts(ctx context.Context) (hints []string) {
	rules := map[family]func() (string, error){}
	for _, f := range families {
		rules[f] = sync.OnceValues(func() (string, error) { return hostPortRules(f) })
	}
	for _, s := range n.sandboxes("portMappings") {
		if s.NetworkName != cniName || len(s.CapabilityArgs.PortMappings) == 0 {
			continue
		}
		lacks := func(ip netip.Addr) bool {
			have, err := rules[familyOf(ip)]()
			return err == nil && !strings.Contains(have, s.ContainerID)
		}
		if a := s.attachment(); a.link != nil && slices.ContainsFunc(a.ips, lacks) {
			n.mended[s.ContainerID] = s
			if err := n.portmap(ctx, "ADD", s); err != nil {
				hints = append(hints, fmt.Sprintf("somebody has removed the host ports of the pod at %s, and they are not back: %v: delete the pod to have it made anew", a.ips[0], err))
			}
		}
	}
	return hints
}

// dropHostPorts removes what was mended for sandboxes that are gone. One may have lacked its rules because the runtime
// was just taking it down, and these would keep the next pod from its port.
func (n *Network) dropHostPorts(ctx context.Context) {
	maps.DeleteFunc(n.mended, func(_ string, s sandbox) bool {
		return s.attachment().link == nil && n.portmap(ctx, "DEL", s) == nil
	})
}

// hostPortRules asks the program that portmap writes with, be it the legacy one or not.
func hostPortRules(f family) (string, error) {
	ipt, err := iptables.New(iptables.IPFamily(map[family]iptables.Protocol{ipv4: iptables.ProtocolIPv4, ipv6: iptables.ProtocolIPv6}[f]), iptables.Timeout(10))
	if err != nil {
		return "", err
	}
	if is, err := ipt.ChainExists("nat", hostPortChain); !is {
		return "", err
	}
	rules, err := ipt.List("nat", hostPortChain)
	return strings.Join(rules, "\n"), err
}

// portmap calls the plugin as the runtime did.
func (n *Network) portmap(ctx context.Context, command string, s sandbox) error {
	dir := slices.IndexFunc(n.cfg.CNIBinDirs, func(d string) bool { return missing([]string{d}, "portmap") == nil })
	if dir < 0 {
		return errors.New("the CNI plugin portmap is missing")
	}
	conf := portmapConfig()
	maps.Copy(conf, map[string]any{"cniVersion": cniVersion, "name": s.NetworkName,
		"runtimeConfig": map[string]any{"portMappings": s.CapabilityArgs.PortMappings}})
	if command == "ADD" { // DEL needs none, and would refuse that of another network's CNI version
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
		"CNI_NETNS=" + s.attachment().namespace, "CNI_IFNAME=eth0", "CNI_PATH=" + n.cfg.CNIBinDirs[dir]}
	if out, err := cmd.Output(); err != nil {
		return fmt.Errorf("portmap: %w: %s", err, strings.Join(strings.Fields(string(out)), " "))
	}
	return nil
}
