package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/nodeagent/internal/wireguard"
)

// Sync reconciles the pod network once: it observes, plans and applies. The error says why pods cannot get addresses,
// or what could not be applied.
func (n *Network) Sync(ctx context.Context) error {
	other, filterErr := n.Other(), n.syncPodFilter(ctx)
	ups, hints, err := n.uplinks()
	if err != nil {
		return fmt.Errorf("pod network: %w", err)
	}
	errs := []error{filterErr, n.syncSysctls()}
	for _, f := range n.firewalls {
		errs = append(errs, f.acceptInput(n.cfg.DNS, n.cfg.APIPort))
	}
	hints = append(hints, n.syncPlugins(ctx)...)
	foreign, shadowing, err := findThirdPartyCNIConfig(n.cfg.CNIConfDir)
	if err != nil { // It is unknown which CNI is in use, so nothing is built or removed.
		return errors.Join(append(errs, err, n.routeServices(ups))...)
	}
	var p plan
	var more []string
	if n.cfg.Mode == ModeNone || foreign != "" {
		more, err = n.switchToForeignCNI(ctx, ups, foreign)
	} else {
		n.setOther("")
		if p, err = n.setUpBuiltInNetwork(ctx, ups); len(p.blocks) > 0 {
			errs = append(errs, err)
			more, err = n.adoptSandboxes(p)
		}
		more = append(more, n.syncHostPorts(ctx)...)
	}
	if n.Other() != other {
		errs = append(errs, n.syncPodFilter(ctx))
	}
	errs = append(errs, err, n.routeServices(ups)) // The bridge's address may be the routes' source, so it must exist first.
	if len(p.blocks) > 0 || n.cfg.Mode == ModeNone || foreign != "" {
		n.routed.Store(true)
	}
	var outdated []sandbox // A sandbox is recreated only once its replacement would get a correct address.
	if err = errors.Join(errs...); err == nil && len(p.blocks) > 0 {
		if err = n.writePodCNIConfig(p); err == nil {
			more = append(more, n.updateRunningPodMTU(p.podMTU)...)
			if outdated = n.sandboxesOutsidePodCIDRs(p.blocks); len(outdated) == 0 { // Otherwise checkPodCIDRChange names the copy.
				more = append(more, outdatedCopyHints(n.cfg.CNIConfDir, p)...)
			}
		}
	}
	if slices.ContainsFunc(outdated, func(s sandbox) bool { return !n.SandboxOutdated(s.ContainerID) }) {
		if reason := n.checkPodCIDRChange(ctx, p.blocks); reason != nil {
			more = append(more, fmt.Sprintf("pods have addresses outside the node's pod CIDRs %v and are not restarted yet (%s): %v", p.blocks, podNames(outdated), reason))
			outdated = nil
		}
	}
	if len(p.blocks) > 0 {
		n.setSandboxesToRecreate(outdated)
	}
	n.cleanUpTerminatedSandboxes(ctx)
	n.setHints(slices.Concat(n.lacks, hints, more, n.publishEncryptionState(ctx), n.collectHints(ctx, foreign, shadowing, p)))
	return err
}

// writePodCNIConfig writes the CNI configuration for new pods.
func (n *Network) writePodCNIConfig(p plan) error {
	conf, err := cniConfig(p.blocks, p.podMTU)
	if err == nil {
		conf, err = keepChainedPlugins(conf, n.cfg.CNIConfDir, n.plugins.runtimeSearchDirs())
	}
	if err != nil {
		return err
	}
	changed, err := writeCNI(n.cfg.CNIConfDir, conf)
	if changed {
		n.configuredAt = time.Now()
		n.log.Info("pod network configured", "podCIDRs", fmt.Sprint(p.blocks), "mtu", p.podMTU, "uplink", p.underlay.name, "routes", len(p.routes), "tunnels", len(p.tunnel))
	}
	return err
}

// uplinks finds the interfaces with the node's addresses. A missing secondary address yields a hint instead of an
// error.
func (n *Network) uplinks() (ups uplinks, hints []string, err error) {
	ups = uplinks{}
	first := node{ips: n.cfg.NodeIPs}.tunnelEnd(n.primary())
	for _, ip := range n.cfg.NodeIPs {
		switch up, err := findUplink(ip); {
		case err == nil:
			ups[familyOf(ip)] = up
		case ip == first:
			return nil, nil, err
		case n.has(familyOf(ip)):
			hints = append(hints, "other nodes reach this node's pods over only one IP family: "+err.Error())
		}
	}
	return ups, hints, nil
}

// setUpBuiltInNetwork sets up the built-in network. The plan is empty if the node list or the pod CIDR is not known yet.
func (n *Network) setUpBuiltInNetwork(ctx context.Context, ups uplinks) (plan, error) {
	var plugins error
	if m := missingPlugins(n.plugins.runtimeSearchDirs()); len(m) > 0 {
		plugins = fmt.Errorf("pod network: CNI plugins missing in %s: %s: install them with `apt install containernetworking-plugins`",
			strings.Join(n.plugins.runtimeSearchDirs(), ", "), strings.Join(m, ", "))
	}
	if !n.cfg.Nodes.Informer().HasSynced() {
		if n.configured() {
			return plan{}, plugins // Keep the previous process's setup until the cache has synced.
		}
		return plan{}, errors.Join(plugins, errors.New("pod network: waiting for the list of nodes from the API"))
	}
	self, others, err := n.listCachedNodes(ctx)
	if err != nil {
		return plan{}, errors.Join(plugins, err)
	}
	p := n.planWithHostRoutes(self, ups, others)
	return p, errors.Join(plugins, n.applyPlan(ctx, p))
}

// planWithHostRoutes makes the plan for the host's present routes, and logs the nodes that it leaves out.
func (n *Network) planWithHostRoutes(self node, ups uplinks, others []node) plan {
	p, problems := makePlan(self, ups, others, n.cfg.VXLAN, n.cfg.MTU)
	if up := uplinkForPeerRoutes(p.underlay, p.tunnelEndpoints()); up.routed {
		ups = maps.Clone(ups)
		ups[familyOf(up.ip)] = up
		p, problems = makePlan(self, ups, others, n.cfg.VXLAN, n.cfg.MTU)
	}
	n.logProblems(problems)
	p.problems = problems
	return p
}

// collectHints finds foreign routes, CNI configurations and firewalls that break the pod network.
func (n *Network) collectHints(ctx context.Context, foreign, shadowing string, p plan) []string {
	hints := slices.Concat(unreachableNodeHints(p.problems), misroutedPodCIDRHints(p), n.misroutedLocalPodHints(p), n.blockedServiceRouteHints(), disabledForwardingHints(p))
	if shadowing != "" {
		hints = append(hints, fmt.Sprintf("new pods get unreachable addresses: the runtime uses the first file by name in %s, and %s is not a pod network: rename it to 90-%s", n.cfg.CNIConfDir, shadowing, shadowing))
	}
	if foreign != "" {
		if why := diagnoseCNI(n.cfg.CNIConfDir, foreign, n.plugins.runtimeSearchDirs()); why != "" {
			hints = append(hints, why)
		} else if why := calicoNoDefaultRouteHint(n.cfg.CNIConfDir, foreign); why != "" && n.has(ipv4) {
			hints = append(hints, why)
		}
	} else if c, err := nftables.New(); err == nil {
		for _, pods := range n.cfg.ClusterCIDRs {
			blocking, err := firewallHints(c, pods)
			if err != nil {
				n.log.Debug("pod network: cannot read other programs' nftables rules", "err", err)
			}
			hints = slices.Concat(hints, blocking, dropPolicyHints(ctx, c, pods))
		}
	}
	return hints
}

func (n *Network) applyPlan(ctx context.Context, p plan) error {
	n.cfg.OnTunnelSources(p.tunnelSources)
	errs := []error{n.applyVXLANFilter(ctx, p), applyBridge(p), n.applyWireGuard(ctx, p), applyTunnel(p, n.cfg.VXLANPort), applyRoutes(p, n.cfg.ClusterCIDRs)}
	for _, f := range n.firewalls {
		errs = append(errs, f.apply(ctx, p))
	}
	return errors.Join(errs...)
}

// logProblems logs each problem when it first appears or reappears.
func (n *Network) logProblems(problems []error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := map[string]bool{}
	for _, p := range problems {
		now[p.Error()] = true
		if !n.said[p.Error()] {
			n.log.Warn("pod network: cannot route to a node's pods", "err", p)
		}
	}
	n.said = now
}

// listCachedNodes reads this node and the others from the cache.
func (n *Network) listCachedNodes(ctx context.Context) (self node, others []node, err error) {
	list, err := n.cfg.Nodes.Lister().List(labels.Everything())
	if err != nil {
		return self, nil, fmt.Errorf("pod network: list nodes: %w", err)
	}
	for _, o := range list {
		if o.Name == n.cfg.NodeName {
			self = toNode(o)
		} else {
			others = append(others, toNode(o))
		}
	}
	if slices.ContainsFunc(others, func(o node) bool { return o.requiresEncryption }) && !n.mayEncrypt(ctx) {
		others = withoutEncryption(others)
	}
	blocks := slices.Concat(n.cfg.PodCIDRs, self.blocks)
	self = node{name: n.cfg.NodeName, ips: n.cfg.NodeIPs, requiresEncryption: n.cfg.Encrypt}
	for _, pods := range n.cfg.ClusterCIDRs {
		if b := firstPrefixOfFamily(familyOf(pods.Addr()), blocks); b.IsValid() {
			self.blocks = append(self.blocks, b)
		}
	}
	if !firstPrefixOfFamily(n.primary(), self.blocks).IsValid() { // The secondary pod CIDR may be assigned later.
		return self, nil, fmt.Errorf("pod network: node %s has no pod CIDR yet: the cluster's leader assigns it after registration; see `controld status` on a peer if it does not", n.cfg.NodeName)
	}
	return self, others, nil
}

func toNode(o *v1.Node) node {
	out := node{name: o.Name, publicKey: wireguard.ParsePublicKey(o.Annotations[security.WireGuardKeyAnnotation]),
		requiresEncryption: o.Annotations[security.WireGuardStateAnnotation] == security.WireGuardRequired}
	for _, c := range append(slices.Clone(o.Spec.PodCIDRs), o.Spec.PodCIDR) {
		if p, err := netip.ParsePrefix(c); err == nil && !slices.Contains(out.blocks, p) {
			out.blocks = append(out.blocks, p)
		}
	}
	for _, a := range o.Status.Addresses {
		if a.Type != v1.NodeInternalIP {
			continue
		}
		if ip, err := netip.ParseAddr(a.Address); err == nil {
			out.ips = append(out.ips, ip.Unmap())
		}
	}
	return out
}
