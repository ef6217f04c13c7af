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
)

// Hints names what others have on this host that keeps pods or Services from being reached, each with the next step:
// what noded must not change.
func (n *Network) Hints() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.hints)
}

// setHints logs what is new.
func (n *Network) setHints(now []string) {
	n.mu.Lock()
	was := n.hints
	n.hints = now
	n.mu.Unlock()
	for _, h := range now {
		if !slices.Contains(was, h) {
			n.log.Warn("pod network: something on this host is in the way", "what", h)
		}
	}
}

// unreachable reports the nodes that the plan had to leave out, except those that are still registering.
func unreachable(problems []error) (hints []string) {
	const most = 3
	for _, p := range problems {
		if !errors.Is(p, errNoAddress) {
			hints = append(hints, p.Error())
		}
	}
	if len(hints) > most {
		hints = append(hints[:most], fmt.Sprintf("%d more pod CIDRs cannot be reached: see `journalctl -u noded`", len(hints)-most))
	}
	return hints
}

// misrouted compares the way that the host's routing takes to other nodes' pods with the planned one. A route to the
// same place that is not ours stays, and so do rules and narrower routes that are before ours.
func misrouted(p plan) []string {
	links := indexes{}
	var out []string
	for _, r := range p.routes {
		link, pod := links.of(r.link), gateway(r.dst)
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
		out = append(out, fmt.Sprintf("pods of %s are not reached: a route or rule that is not noded's leads there %s: see `ip route get %s`, and remove what an earlier network left", r.dst, where, pod))
	}
	return out
}

// table is somebody's nf_tables table with what it does to packets.
type table struct {
	*nftables.Table
	chains []*nftables.Chain
	rules  map[string][]*nftables.Rule // by chain
}

// refusing lists the chains of others that refuse pods' packets: every base chain has a say, so what iptables or noded
// accepts does not help. One whose table speaks of the pods' range or their bridge is the operator's considered will.
func refusing(c *nftables.Conn, pods netip.Prefix) ([]string, error) {
	chains, err := c.ListChains()
	if err != nil {
		return nil, fmt.Errorf("list nf_tables chains: %w", err)
	}
	own := nftables.TableFamily(familyOf(pods.Addr()))
	tables := map[string]*table{}
	for _, ch := range chains {
		t := ch.Table
		if t.Family != nftables.TableFamilyINet && t.Family != own || strings.HasPrefix(t.Name, "tripod") ||
			t.Family == own && slices.Contains([]string{"filter", "nat", "mangle", "raw", "security"}, t.Name) { // iptables'
			continue
		}
		key := fmt.Sprint(t.Family, t.Name)
		if tables[key] == nil {
			tables[key] = &table{Table: t, rules: map[string][]*nftables.Rule{}}
		}
		tables[key].chains = append(tables[key].chains, ch)
	}
	var out []string
	for _, t := range tables {
		closed := map[nftables.ChainHook]string{}
		known := false
		for _, ch := range t.chains {
			rules, err := c.GetRules(t.Table, ch)
			if err != nil {
				continue // it went away meanwhile
			}
			known = known || slices.ContainsFunc(rules, func(r *nftables.Rule) bool { return mentions(r, pods) })
			if ch.Hooknum == nil || *ch.Hooknum != *nftables.ChainHookForward && *ch.Hooknum != *nftables.ChainHookInput {
				continue
			}
			if ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop || slices.ContainsFunc(rules, refuses) {
				closed[*ch.Hooknum] = ch.Name
			}
		}
		if known || len(closed) == 0 {
			continue
		}
		out = append(out, advice(t.Table, closed, pods))
	}
	slices.Sort(out)
	return out, nil
}

func advice(t *nftables.Table, closed map[nftables.ChainHook]string, pods netip.Prefix) string {
	if t.Name == "firewalld" {
		return fmt.Sprintf("firewalld refuses what pods send: `firewall-cmd --permanent --zone=trusted --add-source=%s`, the same for the other nodes' addresses, then `firewall-cmd --reload`", pods)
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
	if ch := closed[*nftables.ChainHookForward]; ch != "" {
		rules = append(rules, fmt.Sprintf("`nft insert rule %s %s %s %s saddr %s accept`, the same with daddr", family, t.Name, ch, ip, pods))
	}
	if ch := closed[*nftables.ChainHookInput]; ch != "" {
		rules = append(rules, fmt.Sprintf("`nft insert rule %s %s %s %s saddr %s accept`", family, t.Name, ch, ip, pods))
	}
	return fmt.Sprintf("the nf_tables table %s %s refuses what pods send: %s; and write it into its file, such as /etc/nftables.conf", family, t.Name, strings.Join(rules, ", "))
}

// refuses tells whether a rule drops or rejects every packet.
func refuses(r *nftables.Rule) bool {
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

// mentions tells whether a rule compares something with the pods' range or bridge.
func mentions(r *nftables.Rule, pods netip.Prefix) bool {
	addr, bridge := pods.Masked().Addr().AsSlice(), []byte(cniBridge+"\x00")
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
		c, ok := e.(*expr.Cmp)
		return ok && (len(c.Data)*8 >= pods.Bits() && bytes.HasPrefix(addr, c.Data) || bytes.HasPrefix(c.Data, bridge))
	})
}

// needs are files without which a network's plugin fails for every pod: its own pods make them.
var needs = map[string]string{
	"flannel":    "/run/flannel/subnet.env",
	"calico":     "/var/lib/calico/nodename",
	"cilium-cni": "/run/cilium/cilium.sock",
}

// broken says why pods get no address from somebody's CNI configuration, "" if nothing is known.
func broken(dir, file string, bin []string) string {
	path := filepath.Join(dir, file)
	n, err := readConfig(path)
	if err == nil && n.all()[0].Type == "" {
		err = fmt.Errorf("the CNI configuration %s names no plugin", path)
	}
	if err != nil {
		return fmt.Sprintf("pods get no address: %v: mend it, or remove it and noded makes the network", err)
	}
	for _, p := range n.all() {
		why := ""
		if p.Type != "" && len(missing(bin, p.Type)) > 0 {
			why = fmt.Sprintf("its plugin %s is in none of %s", p.Type, strings.Join(bin, ", "))
		} else if need := needs[p.Type]; need != "" {
			if _, err := os.Stat(need); errors.Is(err, os.ErrNotExist) {
				why = fmt.Sprintf("%s does not run here (no %s)", p.Type, need)
				if p.Type == "flannel" && !hasDefaultRoute() {
					why += ", and it exits on a host without a default route: " + addDefaultRoute
				}
			}
		}
		if why != "" {
			return fmt.Sprintf("pods get no address from %s: %s. If this network is being installed, check its pod on this node; if an earlier cluster left this file, remove it, and noded makes the network", path, why)
		}
	}
	return ""
}

const addDefaultRoute = "add one, such as `ip route add default dev INTERFACE metric 9999`"

// calicoWithoutRoute reports Calico on a host without a default route. Calico's pods find their gateway by proxy ARP,
// which the kernel answers only for an address that it has a route to.
func calicoWithoutRoute(dir, file string) string {
	n, _ := readConfig(filepath.Join(dir, file)) // broken reports the error
	if !slices.ContainsFunc(n.all(), func(p cniPlugin) bool { return p.Type == "calico" }) {
		return ""
	}
	if _, err := netlink.RouteGet(net.IPv4(169, 254, 1, 1)); err == nil {
		return ""
	}
	return "Calico's IPv4 pods cannot reach their gateway 169.254.1.1 on a host without a default route: " + addDefaultRoute
}

// calicoMTUFile is where Calico's node agent, Felix, writes the MTU for pods when it starts.
var calicoMTUFile = "/var/lib/calico/mtu"

// awaitsFelix reports whether a configuration is Calico's and Felix has not started yet. Calico's plugin already
// creates sandboxes then, but they have no routes to other nodes, and keep an MTU that is too large for its tunnel.
func awaitsFelix(dir, file string) bool {
	n, _ := readConfig(filepath.Join(dir, file)) // broken reports the error
	_, err := os.Stat(calicoMTUFile)
	return errors.Is(err, os.ErrNotExist) && slices.ContainsFunc(n.all(), func(p cniPlugin) bool { return p.Type == "calico" })
}

// hasDefaultRoute reports whether the host has an IPv4 default route. If the routes cannot be read, it assumes one.
func hasDefaultRoute() bool {
	routes, err := listRoutes(netlink.FAMILY_V4, &netlink.Route{}, 0)
	return err != nil || slices.ContainsFunc(routes, func(r netlink.Route) bool {
		dst, ok := prefixOf(r.Dst)
		return !ok || dst.Bits() == 0
	})
}
