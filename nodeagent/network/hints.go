package network

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Hints describes host configuration that makes pods or Services unreachable and that noded must not change. Each hint
// includes the next step.
func (n *Network) Hints() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.hints)
}

// setHints replaces the hints and logs the new ones.
func (n *Network) setHints(now []string) {
	n.mu.Lock()
	was := n.hints
	n.hints = now
	n.mu.Unlock()
	for _, h := range now {
		if !slices.Contains(was, h) {
			n.log.Warn("pod network: found a problem in this host's configuration", "what", h)
		}
	}
}

// unreachableNodeHints reports the nodes that the plan had to leave out, except those that are still registering.
func unreachableNodeHints(problems []error) (hints []string) {
	const maxHints = 3
	for _, p := range problems {
		if !errors.Is(p, errNoAddress) {
			hints = append(hints, p.Error())
		}
	}
	if len(hints) > maxHints {
		hints = append(hints[:maxHints], fmt.Sprintf("%d more pod CIDRs cannot be reached: see `journalctl -u noded`", len(hints)-maxHints))
	}
	return hints
}

// misroutedPodCIDRHints compares the kernel's route to each remote pod CIDR with the planned one. They can differ because
// noded does not remove foreign routes to the same CIDR, more specific routes, or policy routing rules.
func misroutedPodCIDRHints(p plan) []string {
	links := indexes{}
	var out []string
	for _, r := range p.routes {
		link, pod := links.of(r.link), gateway(r.dst)
		if r.link == wireGuardName && link < 0 {
			continue // The missing device is reported with its cause.
		}
		got, err := netlink.RouteGet(pod.AsSlice())
		if err == nil && len(got) > 0 && got[0].LinkIndex == link && got[0].Gw.Equal(r.via.AsSlice()) {
			continue
		}
		where := "nowhere"
		if err == nil && len(got) > 0 {
			if l, err := netlink.LinkByIndex(got[0].LinkIndex); err == nil {
				where = "to " + l.Attrs().Name
			}
		}
		out = append(out, fmt.Sprintf("pods in %s are unreachable: a route or rule that noded did not create sends their traffic %s: check `ip route get %s`, and remove the leftovers of the previous network", r.dst, where, pod))
	}
	return out
}

// misroutedLocalPodHints reports pods of this node whose addresses are not routed to the bridge, for example because of a
// Docker network, a VPN's policy rule or a previous CNI's blackhole route.
func (n *Network) misroutedLocalPodHints(p plan) []string {
	bridge := indexes{}.of(cniBridge)
	for _, s := range n.readCachedSandboxes(podUIDArg) {
		a := s.attachment()
		for _, ip := range a.ips {
			if a.hostVeth == nil || a.hostVeth.Attrs().MasterIndex != bridge || !firstPrefixOfFamily(familyOf(ip), p.blocks).Contains(ip) {
				continue
			}
			if got, err := netlink.RouteGet(ip.AsSlice()); err != nil || len(got) > 0 && got[0].LinkIndex != bridge {
				return []string{fmt.Sprintf("the pod at %[1]s is unreachable, because this host does not route its address to %[2]s: "+
					"find the route or rule with `ip route show table all match %[1]s` and `ip rule`, and remove it", ip, cniBridge)}
			}
		}
	}
	return nil
}

// blockedServiceRouteHints reports a route or rule that rejects the first ClusterIP. A route to another interface is
// harmless, because a packet is routed again after DNAT.
func (n *Network) blockedServiceRouteHints() (hints []string) {
	for _, cidr := range n.cfg.ServiceCIDRs {
		ip := cidr.Masked().Addr().Next()
		_, err := netlink.RouteGet(ip.AsSlice())
		// These are the errors of the route types blackhole, unreachable and prohibit.
		if n.has(familyOf(ip)) && (errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.EACCES)) {
			hints = append(hints, fmt.Sprintf("this host cannot reach Services, because a route or rule rejects %[1]s: "+
				"find it with `ip route show table all match %[1]s` and `ip rule`, and remove it", ip))
		}
	}
	return hints
}

// disabledForwardingHints reports interfaces whose own forwarding setting overrides net.ipv4.ip_forward.
func disabledForwardingHints(p plan) (hints []string) {
	if !firstPrefixOfFamily(ipv4, p.blocks).IsValid() {
		return nil
	}
	for _, link := range []string{p.underlay.name, cniBridge, tunnelName, wireGuardName} {
		setting := "net/ipv4/conf/" + link + "/forwarding"
		if value, _ := os.ReadFile("/proc/sys/" + setting); string(value) == "0\n" { // The interface need not exist.
			hints = append(hints, fmt.Sprintf("pod traffic that arrives on %s is not forwarded: run `sysctl -w %s=1`, and correct /etc/sysctl.d or the interface's configuration", link, setting))
		}
	}
	return hints
}

// foreignNFTable is another program's nftables table.
type foreignNFTable struct {
	*nftables.Table
	chains       []*nftables.Chain
	rulesByChain map[string][]*nftables.Rule // by chain
}

// firewallHints returns a hint for each foreign table that drops pod traffic. A drop in any base chain is final, even
// if iptables or noded accepts the packet. A table that mentions the cluster CIDR or the pod bridge is assumed to be
// intentional.
func firewallHints(c *nftables.Conn, pods netip.Prefix) ([]string, error) {
	chains, err := c.ListChains()
	if err != nil {
		return nil, fmt.Errorf("list nf_tables chains: %w", err)
	}
	own := nftables.TableFamily(familyOf(pods.Addr()))
	tables := map[string]*foreignNFTable{}
	for _, ch := range chains {
		t := ch.Table
		if t.Family != nftables.TableFamilyINet && t.Family != own || strings.HasPrefix(t.Name, "tripod") ||
			t.Family == own && slices.Contains(iptablesTables, t.Name) {
			continue
		}
		key := fmt.Sprint(t.Family, t.Name)
		if tables[key] == nil {
			tables[key] = &foreignNFTable{Table: t, rulesByChain: map[string][]*nftables.Rule{}}
		}
		tables[key].chains = append(tables[key].chains, ch)
	}
	var out []string
	for _, t := range tables {
		blockingChains := map[nftables.ChainHook]string{}
		known := false
		for _, ch := range t.chains {
			rules, err := c.GetRules(t.Table, ch)
			if err != nil {
				continue // The chain was deleted in the meantime.
			}
			known = known || slices.ContainsFunc(rules, func(r *nftables.Rule) bool { return matchesPodTraffic(r, pods) })
			if ch.Hooknum == nil || *ch.Hooknum != *nftables.ChainHookForward && *ch.Hooknum != *nftables.ChainHookInput {
				continue
			}
			if handle, found := findPodDropRule(rules, pods); found && *ch.Hooknum == *nftables.ChainHookForward {
				out = append(out, podDropRuleAdvice(ch, handle, pods))
			}
			if ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop || slices.ContainsFunc(rules, dropsEverything) {
				blockingChains[*ch.Hooknum] = ch.Name
			}
		}
		if known || len(blockingChains) == 0 {
			continue
		}
		out = append(out, firewallAdvice(t.Table, blockingChains, pods))
	}
	slices.Sort(out)
	return out, nil
}

func firewallAdvice(t *nftables.Table, blockingChains map[nftables.ChainHook]string, pods netip.Prefix) string {
	if t.Name == "firewalld" {
		return fmt.Sprintf("firewalld blocks traffic from pods: run `firewall-cmd --permanent --zone=trusted --add-source=%s`, repeat it for the other nodes' addresses, then run `firewall-cmd --reload`", pods)
	}
	ip := "ip"
	if pods.Addr().Is6() {
		ip = "ip6"
	}
	family := ip
	if t.Family == nftables.TableFamilyINet {
		family = "inet"
	}
	var rules []string
	if ch := blockingChains[*nftables.ChainHookForward]; ch != "" {
		rules = append(rules, fmt.Sprintf("`nft insert rule %s %s %s %s saddr %s accept`, the same with daddr", family, t.Name, ch, ip, pods))
	}
	if ch := blockingChains[*nftables.ChainHookInput]; ch != "" {
		rules = append(rules, fmt.Sprintf("`nft insert rule %s %s %s %s saddr %s accept`", family, t.Name, ch, ip, pods))
	}
	return fmt.Sprintf("the nftables table %s %s blocks traffic from pods: run %s; also add the rules to the table's file, such as /etc/nftables.conf", family, t.Name, strings.Join(rules, ", "))
}

// dropsEverything tells whether a rule drops or rejects every packet.
func dropsEverything(r *nftables.Rule) bool {
	for _, e := range r.Exprs {
		switch v := e.(type) {
		case *expr.Counter, *expr.Log:
		case *expr.Reject:
			return true
		case *expr.Verdict:
			return v.Kind == expr.VerdictDrop
		default:
			return false
		}
	}
	return false
}

// matchesPodTraffic reports whether a rule matches on the cluster CIDR or the pod bridge.
func matchesPodTraffic(r *nftables.Rule, pods netip.Prefix) bool {
	addr, bridge := pods.Masked().Addr().AsSlice(), []byte(cniBridge+"\x00")
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
		c, ok := e.(*expr.Cmp)
		return ok && (len(c.Data)*8 >= pods.Bits() && bytes.HasPrefix(addr, c.Data) || bytes.HasPrefix(c.Data, bridge))
	})
}

// requiredFileByCNIPlugin maps a CNI plugin to a file without which it fails for every pod. The CNI's own pods create the file.
var requiredFileByCNIPlugin = map[string]string{
	"flannel":    "/run/flannel/subnet.env",
	"calico":     "/var/lib/calico/nodename",
	"cilium-cni": "/run/cilium/cilium.sock",
}

// diagnoseCNI returns why a third-party CNI configuration cannot give pods an address, or "" if it finds no problem.
func diagnoseCNI(dir, file string, bin []string) string {
	path := filepath.Join(dir, file)
	n, err := readCNIConfig(path)
	if err == nil && n.allPlugins()[0].Type == "" {
		err = fmt.Errorf("the CNI configuration %s names no plugin", path)
	}
	if err != nil {
		return fmt.Sprintf("pods get no address: %v: fix the file, or remove it to use the built-in network", err)
	}
	for _, p := range n.allPlugins() {
		why := ""
		if p.Type != "" && len(missing(bin, p.Type)) > 0 {
			why = fmt.Sprintf("its plugin %s is in none of %s", p.Type, strings.Join(bin, ", "))
		} else if need := requiredFileByCNIPlugin[p.Type]; need != "" {
			if _, err := os.Stat(need); errors.Is(err, os.ErrNotExist) {
				why = fmt.Sprintf("%s does not run here (no %s)", p.Type, need)
				if p.Type == "flannel" && !hasDefaultRoute() {
					why += ", and it exits on a host without a default route: " + defaultRouteAdvice
				}
			}
		}
		if why != "" {
			return fmt.Sprintf("pods get no address from %s: %s. If this network is being installed, check its pod on this node; if an earlier cluster left this file, remove it to use the built-in network", path, why)
		}
	}
	return ""
}

const defaultRouteAdvice = "add one, such as `ip route add default dev INTERFACE metric 9999`"

// calicoNoDefaultRouteHint reports Calico on a host without a default route. Calico's pods find their gateway by proxy ARP,
// which the kernel answers only for an address that it has a route to.
func calicoNoDefaultRouteHint(dir, file string) string {
	n, _ := readCNIConfig(filepath.Join(dir, file)) // diagnoseCNI reports the error.
	if !slices.ContainsFunc(n.allPlugins(), func(p cniPlugin) bool { return p.Type == "calico" }) {
		return ""
	}
	if _, err := netlink.RouteGet(net.IPv4(169, 254, 1, 1)); err == nil {
		return ""
	}
	return "Calico's IPv4 pods cannot reach their gateway 169.254.1.1 on a host without a default route: " + defaultRouteAdvice
}

// calicoMTUFile is where Calico's node agent, Felix, writes the MTU for pods when it starts.
var calicoMTUFile = "/var/lib/calico/mtu"

// isWaitingForCalicoFelix reports whether a configuration is Calico's and Felix has not started yet. Calico's plugin already
// creates sandboxes then, but they have no routes to other nodes, and keep an MTU that is too large for its tunnel.
func isWaitingForCalicoFelix(dir, file string) bool {
	n, _ := readCNIConfig(filepath.Join(dir, file)) // diagnoseCNI reports the error.
	_, err := os.Stat(calicoMTUFile)
	return errors.Is(err, os.ErrNotExist) && slices.ContainsFunc(n.allPlugins(), func(p cniPlugin) bool { return p.Type == "calico" })
}

// hasDefaultRoute reports whether the host has an IPv4 default route. If the routes cannot be read, it assumes one.
func hasDefaultRoute() bool {
	routes, err := listRoutes(netlink.FAMILY_V4, &netlink.Route{}, 0)
	return err != nil || slices.ContainsFunc(routes, func(r netlink.Route) bool {
		dst, ok := prefixOf(r.Dst)
		return !ok || dst.Bits() == 0
	})
}
