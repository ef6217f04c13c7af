package nodeprobe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor/hostprobe"
)

// nodesPerLink is how many other nodes are probed through each interface, such as the uplink or a tunnel.
const nodesPerLink = 3

// FirewallTargets are the addresses that the pods of this node must reach, apart from cluster DNS.
type FirewallTargets struct {
	API      netip.AddrPort // of a peer; it may be invalid
	PodCIDRs []netip.Prefix // of this node
	Nodes    []OtherNode
}

// OtherNode is one pod CIDR of another node.
type OtherNode struct {
	Name    string
	API     netip.AddrPort // the kubelet API
	PodCIDR netip.Prefix
}

// BlockedTraffic is the part of the probes that `noded status` runs. It returns a warning if traffic that pods need fails
// while another program's rule drops packets. It sends nothing on a host without such rules, or with another CNI.
// Overlapping calls share one run.
func (p *Prober) BlockedTraffic(ctx context.Context, targets func() FirewallTargets) []health.Warning {
	if p.cfg.Network.Other() != "" {
		return nil
	}
	run := p.firewallProbes.DoChan("", func() (any, error) { return p.probeFirewall(context.WithoutCancel(ctx), targets) })
	var err error
	select {
	case result := <-run:
		if result.Err == nil {
			return result.Val.([]health.Warning)
		}
		err = result.Err
	case <-ctx.Done():
		err = ctx.Err()
	}
	return []health.Warning{health.Newf(health.StatusIncomplete, p.cfg.Node, "cannot check whether the host's firewall blocks the pods: %v", err)}
}

func (p *Prober) probeFirewall(ctx context.Context, targets func() FirewallTargets) ([]health.Warning, error) {
	before := p.readFirewall(ctx)
	if len(before.nftables)+len(before.legacy) == 0 {
		return nil, nil
	}
	e, err := newEndpoint(p.cfg.Network)
	if err != nil {
		return nil, fmt.Errorf("attach a probe to the pod network: %w", err)
	}
	warnings := p.findBlockedTraffic(ctx, e.dial, targets(), before)
	return warnings, e.close()
}

// firewallState has the counters of the rules of other programs that drop packets.
type firewallState struct {
	nftables dropCounters
	legacy   map[string]uint64
}

func (p *Prober) readFirewall(ctx context.Context) firewallState {
	legacy, err := readLegacyDropCounters(ctx)
	if err != nil {
		p.cfg.Log.Warn("cannot list the rules of iptables-legacy for a probe", "err", err)
	}
	return firewallState{nftables: p.readDropCounters(), legacy: legacy}
}

// suspectsSince describes the rules that have dropped packets since an earlier state, and those that have no counter.
func (s firewallState) suspectsSince(before firewallState) (counted, uncounted []string) {
	for _, rule := range slices.Sorted(maps.Keys(s.legacy)) {
		if s.legacy[rule] > before.legacy[rule] {
			counted = append(counted, rule)
		}
	}
	for _, rule := range suspectedRules(before.nftables, s.nftables) {
		name := fmt.Sprintf("the nftables rule %s handle %d", rule.Chain, rule.Handle)
		if rule.Handle == 0 {
			name = "the drop policy of the nftables chain " + rule.Chain
		}
		if rule.Packets > 0 {
			counted = append(counted, name)
		} else {
			uncounted = append(uncounted, name)
		}
	}
	counted = counted[:min(len(counted), maxSuspectedRules)]
	return counted, uncounted[:min(len(uncounted), maxSuspectedRules-len(counted))]
}

// findBlockedTraffic runs the probes through dial, which connects like a pod.
func (p *Prober) findBlockedTraffic(ctx context.Context, dial dialFunc, targets FirewallTargets, before firewallState) []health.Warning {
	dialDNS := dial
	if p.cfg.HasIsolatedPods() {
		dialDNS = withIPv6FromHost(dial)
	}
	probes := []func() string{
		func() string { return p.clusterDNSFailure(ctx, dialDNS) },
		func() string { return apiFailure(ctx, dial, targets) },
	}
	for _, own := range targets.PodCIDRs {
		for _, nodes := range sampleByLink(targets.Nodes, own.Addr().Is6()) {
			probes = append(probes, func() string { return podNetworkFailure(ctx, dial, own, nodes, targets.API) })
		}
	}
	failures := health.Map(probes, func(probe func() string) string { return probe() })
	failures = slices.DeleteFunc(failures, func(failure string) bool { return failure == "" })
	if len(failures) == 0 {
		return nil
	}
	counted, uncounted := p.readFirewall(ctx).suspectsSince(before)
	var evidence []string
	if len(counted) > 0 {
		evidence = append(evidence, "packets were dropped meanwhile by "+strings.Join(counted, " and "))
	}
	if len(uncounted) > 0 {
		evidence = append(evidence, "packets may have been dropped, without being counted, by "+strings.Join(uncounted, " or "))
	}
	if len(evidence) == 0 {
		return nil
	}
	// A counter also counts other traffic, and a probe that another host drops looks the same.
	return []health.Warning{health.Newf(health.HostNetworkConflict, p.cfg.Node,
		"%s; on this host, %s: if such a rule covers that traffic, accept the traffic before it, also in the firewall's configuration; "+
			"otherwise check the firewall of the host that was probed, and run `controld doctor`, which tests the traffic between pods",
		strings.Join(failures, "; "), strings.Join(evidence, ", and "))}
}

// clusterDNSFailure ignores the content of an answer, for which no firewall is to blame.
func (p *Prober) clusterDNSFailure(ctx context.Context, dial dialFunc) string {
	if !p.cfg.APIService().IsValid() { // Without the Services, a resolver behind a cluster IP is unreachable anyway.
		return ""
	}
	name := dns.Fqdn("kubernetes.default.svc." + p.cfg.Domain)
	return cmp.Or(health.Map(p.cfg.Resolvers, func(server string) string {
		for _, protocol := range []string{"udp", "tcp"} {
			if _, err := exchange(ctx, dial, protocol, server, new(dns.Msg).SetQuestion(name, dns.TypeA)); err != nil {
				return "pods get no answer from cluster DNS at " + server + ", UDP and TCP port 53"
			}
		}
		return ""
	})...)
}

// apiFailure ignores a peer that the host cannot reach either, which other checks report.
func apiFailure(ctx context.Context, dial dialFunc, targets FirewallTargets) string {
	api := targets.API
	hasFamily := slices.ContainsFunc(targets.PodCIDRs, func(cidr netip.Prefix) bool { return cidr.Addr().Is6() == api.Addr().Is6() })
	if !api.Addr().IsGlobalUnicast() || !hasFamily || hostprobe.Connect(ctx, dial, api) == nil || !hostConnects(ctx, api) {
		return ""
	}
	return "pods cannot connect to the API at " + api.String()
}

// podNetworkFailure connects to the pod bridges of other nodes, where a refusal also proves the path. A result counts only
// if all of those that run are silent, and an unused port of this node's own bridge is not: the hosts' firewall may hide
// such ports from pods on purpose. It may do so only for the pods of other nodes, so the ports of the API and of the
// kubelet API are tried there too.
func podNetworkFailure(ctx context.Context, dial dialFunc, own netip.Prefix, nodes []OtherNode, api netip.AddrPort) string {
	targets := []netip.AddrPort{netip.AddrPortFrom(bridgeAddress(own), probePort)}
	for _, node := range nodes {
		bridge := bridgeAddress(node.PodCIDR)
		targets = append(targets, netip.AddrPortFrom(bridge, probePort), netip.AddrPortFrom(bridge, node.API.Port()))
		if api.IsValid() {
			targets = append(targets, netip.AddrPortFrom(bridge, api.Port()))
		}
	}
	answered := health.Map(targets, func(target netip.AddrPort) bool { return acceptsOrRefuses(ctx, dial, target) })
	if !answered[0] || slices.Contains(answered[1:], true) {
		return ""
	}
	running := slices.Index(health.Map(nodes, func(node OtherNode) bool { return hostConnects(ctx, node.API) }), true)
	if running < 0 {
		return ""
	}
	return fmt.Sprintf("pods get no answer from other nodes' own addresses in the pod network, such as %s on %s, so they may not "+
		"reach the pods there either", bridgeAddress(nodes[running].PodCIDR), nodes[running].Name)
}

func bridgeAddress(podCIDR netip.Prefix) netip.Addr { return podCIDR.Masked().Addr().Next() }

func acceptsOrRefuses(ctx context.Context, dial dialFunc, target netip.AddrPort) bool {
	err := hostprobe.Retry(ctx, func(ctx context.Context) error {
		conn, err := dial(ctx, "tcp", target.String())
		if errors.Is(err, syscall.ECONNREFUSED) {
			return nil
		}
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return err == nil
}

func hostConnects(ctx context.Context, target netip.AddrPort) bool {
	return hostprobe.Connect(ctx, (&net.Dialer{}).DialContext, target) == nil
}

// sampleByLink groups the nodes of one IP family by the interface that leads to their pods, and keeps a few of each group.
func sampleByLink(nodes []OtherNode, ipv6 bool) map[int][]OtherNode {
	groups := map[int][]OtherNode{}
	for _, node := range nodes {
		if node.PodCIDR.Addr().Is6() != ipv6 {
			continue
		}
		routes, err := netlink.RouteGet(bridgeAddress(node.PodCIDR).AsSlice())
		if err != nil || len(routes) == 0 { // The pod network reports missing routes itself.
			continue
		}
		if link := routes[0].LinkIndex; len(groups[link]) < nodesPerLink {
			groups[link] = append(groups[link], node)
		}
	}
	return groups
}
