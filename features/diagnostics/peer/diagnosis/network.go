package diagnosis

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
)

// plainChainName matches the names that are safe in a suggested shell command.
var plainChainName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^\w{1,8}( \w[\w.-]{0,255}){2}$`) })

// failedPath is a direction between two endpoints in which full-size packets were not acknowledged.
type failedPath struct {
	from, to      *probedNode
	address       netip.Addr
	largestPacket int
}

// pathGroup holds the failed paths that have one node in common.
type pathGroup struct {
	node  *probedNode
	paths []failedPath
}

// analyzeNetwork turns the nodes' measurements into one finding for each node that is likely at fault.
func analyzeNetwork(nodes []*probedNode) []health.Result {
	results, blocked, tooLarge := classifyPaths(nodes)
	for _, group := range groupByNode(tooLarge) {
		path := group.paths[0]
		results = append(results, health.CheckPodNetwork.Found(health.Newf(health.MTUMismatch, group.node.host.Name,
			"full-size packets are lost between pods on this node and on %s: from %s (pod MTU %d) to %s (pod MTU %d), the largest packet that arrived had %d bytes",
			group.otherNodes(), path.from.host.Name, path.from.endpoint.MTU, path.to.host.Name, path.to.endpoint.MTU, path.largestPacket)))
	}
	suspected := map[*probedNode]bool{}
	for _, group := range groupByNode(blocked) {
		path := group.paths[0]
		suspected[group.node] = true
		if !slices.ContainsFunc(group.paths, func(p failedPath) bool { return group.otherEnd(p) != group.otherEnd(path) }) {
			suspected[group.otherEnd(path)] = true // Between only two nodes, either may be at fault.
		}
		results = append(results, health.CheckPodNetwork.Found(health.Newf(health.PodTrafficBlocked, group.node.host.Name,
			"packets are lost between pods on this node and on %s: for example, a probe from %s got no response from %s on %s",
			group.otherNodes(), path.from.host.Name, path.address, path.to.host.Name)))
	}
	for _, n := range nodes {
		if suspected[n] {
			results = append(results, suspectFirewall(n, health.CheckPodNetwork)...)
		} else if i := slices.IndexFunc(n.response.Results, mayBeFirewall); i >= 0 {
			results = append(results, suspectFirewall(n, health.Check(n.response.Results[i].Check))...)
		}
	}
	return results
}

func classifyPaths(nodes []*probedNode) (results []health.Result, blocked, tooLarge []failedPath) {
	owners := map[netip.Addr]*probedNode{}
	for _, n := range nodes {
		for _, address := range n.endpoint.Addresses {
			owners[address] = n
		}
	}
	for _, from := range nodes {
		if len(from.endpoint.Addresses) > 0 && len(from.request.Endpoints) == 0 {
			results = append(results, health.CheckPodNetwork.Skip("there is no second node to probe"))
		}
		for _, address := range from.request.Endpoints {
			size, probed := from.response.LargestPacket[address]
			switch path := (failedPath{from, owners[address], address, size}); {
			case path.to == nil: // The target failed during the run, which is reported separately.
			case !probed:
				results = append(results, skipOn(path.to.host.Name, "the node's pod CIDR is outside the pod network that other nodes know", health.CheckPodNetwork)...)
			case size == 0:
				blocked = append(blocked, path)
			case size < from.endpoint.MTU:
				tooLarge = append(tooLarge, path)
			default:
				results = append(results, health.CheckPodNetwork.Pass(""))
			}
		}
	}
	return results, blocked, tooLarge
}

// groupByNode repeatedly takes the node with the most failed paths, so that one faulty node yields one group.
func groupByNode(paths []failedPath) (groups []pathGroup) {
	for paths = slices.Clone(paths); len(paths) > 0; {
		byNode := map[*probedNode][]failedPath{}
		for _, path := range paths {
			byNode[path.from], byNode[path.to] = append(byNode[path.from], path), append(byNode[path.to], path)
		}
		worst := slices.MaxFunc(slices.Collect(maps.Keys(byNode)), func(a, b *probedNode) int {
			return cmp.Or(cmp.Compare(len(byNode[a]), len(byNode[b])), cmp.Compare(b.host.Name, a.host.Name))
		})
		groups = append(groups, pathGroup{worst, byNode[worst]})
		paths = slices.DeleteFunc(paths, func(path failedPath) bool { return path.from == worst || path.to == worst })
	}
	return groups
}

func (g pathGroup) otherEnd(path failedPath) *probedNode {
	if path.from == g.node {
		return path.to
	}
	return path.from
}

func (g pathGroup) otherNodes() string {
	names := map[string]bool{}
	for _, path := range g.paths {
		names[g.otherEnd(path).host.Name] = true
	}
	return listNames(slices.Collect(maps.Keys(names)))
}

// listNames joins the first few names in alphabetical order, and counts the rest.
func listNames(names []string) string {
	const shown = 3
	if names = slices.Compact(slices.Sorted(slices.Values(names))); len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

func mayBeFirewall(result health.Result) bool {
	return result.Warning != nil && (result.Is(health.CheckClusterDNS) || result.Is(health.CheckService))
}

// suspectFirewall names the rules that may explain a failed probe. A firewall alone is no finding.
func suspectFirewall(n *probedNode, failed health.Check) (results []health.Result) {
	for _, rule := range n.finish.Rules[:min(len(n.finish.Rules), maxNodeWarningsPerCode)] {
		results = append(results, failed.Found(firewallWarning(n.host.Name, rule)))
	}
	return results
}

func firewallWarning(host string, rule doctor.FirewallRule) health.Warning {
	name := fmt.Sprintf("%s handle %d", rule.Chain, rule.Handle)
	message := fmt.Sprintf("the nftables rule %s drops packets, and has no counter that would show whether it matched the failed probes", name)
	change := "If that rule matches the pod network, accept the pod network before it."
	switch {
	case rule.Handle == 0:
		message, change = fmt.Sprintf("the nftables chain %s drops packets by default", rule.Chain), "Add rules that accept the pod network."
	case rule.Packets > 0:
		message = fmt.Sprintf("the nftables rule %s dropped %d packets while the probes failed", name, rule.Packets)
		change = fmt.Sprintf("Accept the pod network before that rule, or run `nft delete rule %s` if the rule is a mistake.", name)
	}
	w := health.New(health.FirewallRuleSuspected, host, health.Truncate(message, maxTextBytes)).WithSubject(health.Truncate(name, maxTextBytes))
	if !plainChainName().MatchString(rule.Chain) {
		return w
	}
	return w.WithNextStep(fmt.Sprintf("Read the chain with `nft -a list chain %s`. %s Make the same change in the firewall's configuration.", rule.Chain, change))
}
