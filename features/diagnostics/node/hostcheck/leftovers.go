package hostcheck

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// networkProgram describes what a CNI or a Service proxy leaves in the kernel.
type networkProgram struct {
	name   string // A CNI's configuration contains this name.
	daemon string // the name of its process
	links  []string
	tables []string // of nftables
	chains []string // some of its chains in the iptables tables nat and filter
	// chainPrefix is an extended regular expression for the start of the names of its iptables chains.
	chainPrefix   string
	commentPrefix string   // marks its rules in the built-in chains
	pins          []string // glob patterns of the files that keep its eBPF programs and maps loaded
}

var (
	knownCNIs = []networkProgram{
		{name: "flannel", daemon: "flanneld", links: []string{"flannel.1", "flannel-v6.1", "flannel-wg", "flannel-wg-v6"},
			tables: []string{"flannel-ipv4", "flannel-ipv6"}, chains: []string{"FLANNEL-POSTRTG", "FLANNEL-FWD"}, chainPrefix: "FLANNEL-"},
		{name: "calico", daemon: "calico-node", links: []string{"vxlan.calico", "vxlan-v6.calico", "wireguard.cali"},
			tables: []string{"calico"}, chains: []string{"cali-POSTROUTING", "cali-FORWARD"}, chainPrefix: "cali-", commentPrefix: "cali:"},
		{name: "cilium", daemon: "cilium-agent", links: []string{"cilium_host", "cilium_vxlan", "cilium_geneve", "cilium_wg0"},
			chains: []string{"CILIUM_POST_nat", "CILIUM_FORWARD"}, chainPrefix: "(OLD_)?CILIUM_",
			pins: []string{"/sys/fs/bpf/cilium/*", "/sys/fs/bpf/tc/globals/cilium_*"}},
		{name: "kube-router", daemon: "kube-router", links: []string{"kube-bridge", "kube-dummy-if"},
			chains: []string{"KUBE-ROUTER-FORWARD"}, chainPrefix: "KUBE-(ROUTER|POD-FW|NWPLCY)"},
	}
	kubeProxy = networkProgram{name: "kube-proxy", tables: []string{"kube-proxy"}, chains: []string{"KUBE-SERVICES"},
		// The chains of kube-router also start with KUBE-.
		chainPrefix: "KUBE-(SERVICES|SV[CL]-|SEP-|EXT|FW-|XLB-|NODE|POSTROUTING|MARK-|FORWARD|FIREWALL|PROXY-|KUBELET-|LOAD-|SOURCE-|IPVS-)"}
)

const ipvsLink = "kube-ipvs0"

// NetworkLeftovers finds the rules, interfaces and routes of kube-proxy and of CNIs that the node does not use. On a node
// that has joined, it looks up a fixed list of names, so that the status can repeat it.
type NetworkLeftovers struct {
	Host                   Host
	Config                 config.Config
	PodCIDRs, ServiceCIDRs []netip.Prefix
	// Joined means that noded may have run. It takes over cni0, kube-ipvs0 and kube-proxy's chains in iptables-nft.
	Joined bool
}

// Check returns one warning for each program that has left something.
func (l NetworkLeftovers) Check(ctx context.Context) (report health.Report) {
	rules := openRuleSets(ctx)
	defer rules.close()
	add := func(owner string, commands []string) {
		if len(commands) > 0 {
			fix := "remove it, also from any saved firewall rules, and drain the node; then reboot, or run `" + strings.Join(commands, "; ") + "`"
			if l.Joined && strings.Contains(fix, "-nft-restore") {
				fix += " and `systemctl restart noded`, because that command also rewrites noded's rules"
			}
			report = append(report, health.CheckLeftovers.Warn(owner+" has left network configuration in the kernel, which can misdirect pod, Service and DNS traffic", fix))
		}
	}
	if l.Config.Proxy.Mode != "none" {
		commands := append(rules.tableRemoval(kubeProxy), rules.legacyChainRemoval(kubeProxy)...)
		if !l.Joined {
			commands = slices.Concat(commands, rules.chainRemoval(kubeProxy), linkRemoval(ipvsLink))
		}
		add(kubeProxy.name, append(commands, l.ipvsRemoval()...))
	}
	if l.Config.Network.Mode == "none" {
		return report
	}
	for _, cni := range knownCNIs {
		commands := slices.Concat(rules.tableRemoval(cni), rules.chainRemoval(cni), rules.legacyChainRemoval(cni), linkRemoval(cni.links...))
		hasPins := slices.ContainsFunc(cni.pins, func(pattern string) bool { return len(l.Host.glob(pattern)) > 0 })
		switch {
		case len(commands) == 0 && !hasPins, l.Joined && l.inUse(cni):
		case hasPins: // No command detaches all programs.
			report = append(report, health.CheckLeftovers.Warn(cni.name+" has left eBPF programs in the kernel, which can misdirect pod, Service and DNS traffic",
				"remove it, also from any saved firewall rules; then drain the node and reboot"))
		default:
			add(cni.name, commands)
		}
	}
	if !l.Joined {
		add("a previous pod network", append(linkRemoval("cni0", "nodelocaldns"), l.routeRemoval()...))
	}
	return report
}

// inUse reports whether a CNI has a configuration or runs without one, as it does if it only enforces policies.
func (l NetworkLeftovers) inUse(cni networkProgram) bool {
	return slices.ContainsFunc(l.Host.glob(filepath.Join(l.Config.Network.CNIConfDir, "*")), func(file string) bool {
		return slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(file)) && strings.Contains(l.Host.read(file), cni.name)
	}) || slices.ContainsFunc(l.Host.glob("/proc/[0-9]*"), func(dir string) bool { return l.Host.read(dir+"/comm") == cni.daemon+"\n" })
}

func hasLink(name string) bool {
	_, err := netlink.LinkByName(name)
	return err == nil
}

// NodedHasRun reports whether noded has configured this host's network since the last boot or reset.
func NodedHasRun() bool { return hasLink("tripod0") }

func linkRemoval(names ...string) (commands []string) {
	for _, name := range names {
		if hasLink(name) {
			commands = append(commands, "ip link delete "+name)
		}
	}
	return commands
}

// routeRemoval returns commands for the routes of routing daemons into the pod CIDRs, which do not disappear with a CNI's interfaces.
func (l NetworkLeftovers) routeRemoval() (commands []string) {
	const felixProtocol = 80
	// The check of the networks reports the error.
	routes, _ := rtnetlink.List(func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_ALL) })
	for _, cidr := range l.PodCIDRs {
		ip := "ip"
		if cidr.Addr().Is6() {
			ip = "ip -6"
		}
		for _, protocol := range []netlink.RouteProtocol{unix.RTPROT_BIRD, unix.RTPROT_ZEBRA, unix.RTPROT_MROUTED, felixProtocol} {
			if slices.ContainsFunc(routes, func(r netlink.Route) bool {
				dst, err := netip.ParsePrefix(r.Dst.String())
				return err == nil && r.Protocol == protocol && dst.Bits() >= cidr.Bits() && cidr.Contains(dst.Addr())
			}) {
				commands = append(commands, fmt.Sprintf("%s route flush root %s proto %d", ip, cidr, protocol))
			}
		}
	}
	return commands
}

// ipvsRemoval returns commands for the first few IPVS virtual servers on ClusterIPs. Others may belong to a program such as
// keepalived. noded has virtual servers of its own only while kube-ipvs0 exists.
func (l NetworkLeftovers) ipvsRemoval() (commands []string) {
	const maxCommands = 10
	if l.Joined && (l.Config.Proxy.Mode == "ipvs" || hasLink(ipvsLink)) {
		return nil
	}
	for line := range strings.Lines(l.Host.read("/proc/thread-self/net/ip_vs")) {
		fields := strings.Fields(line) // as in "UDP 0A60000A:0035 rr"
		if len(fields) < 2 || fields[0] == "->" {
			continue
		}
		raw, err := hex.DecodeString(strings.NewReplacer(":", "", "[", "", "]", "").Replace(fields[1]))
		if err != nil || len(raw) < 2 {
			continue
		}
		ip, _ := netip.AddrFromSlice(raw[:len(raw)-2]) // No CIDR contains an invalid address.
		if len(commands) < maxCommands && slices.ContainsFunc(l.ServiceCIDRs, func(cidr netip.Prefix) bool { return cidr.Contains(ip) }) {
			server := netip.AddrPortFrom(ip, uint16(raw[len(raw)-2])<<8|uint16(raw[len(raw)-1]))
			commands = append(commands, fmt.Sprintf("ipvsadm -D --%s-service %s", strings.ToLower(fields[0]), server))
		}
	}
	return commands
}
