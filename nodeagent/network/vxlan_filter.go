package network

import (
	"context"
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// applyVXLANFilter restricts the VXLAN port to nodes. A node without a tunnel needs rules too, because its pods could
// send to the nodes that have one.
func (n *Network) applyVXLANFilter(ctx context.Context, p plan) (err error) {
	for _, t := range n.vxlanFilter {
		var content netrules.Content
		if n.cfg.CheckSources && firstAddrOfFamily(t.family, p.nodeIPs).IsValid() {
			listening := len(p.tunnel) > 0 || indexes{}.of(tunnelName) >= 0
			content = vxlanRules(t.family, p.nodeIPs, uint16(n.cfg.VXLANPort), listening)
			content.Chains["postrouting"] = masqueradePortChain(t.family, firstPrefixOfFamily(t.family, n.cfg.ClusterCIDRs), uint16(n.cfg.VXLANPort))
		}
		err = errors.Join(err, t.apply(ctx, content))
	}
	return err
}

// vxlanRules allows only VXLAN packets that a node itself addressed to the VXLAN port of a node IP. The receiver cannot
// recognize a masqueraded packet, so the sending node checks too, before it masquerades.
func vxlanRules(f family, nodeIPs []netip.Addr, port uint16, listening bool) netrules.Content {
	const afterIPVS = 110 // IPVS translates requests in the input hook, and sends them on through the output hook.
	nodes := &netrules.Set{Key: []netrules.Datatype{netrules.TypeIPv4}, Elements: map[string]string{}}
	if f == ipv6 {
		nodes.Key[0] = netrules.TypeIPv6
	}
	for _, ip := range nodeIPs {
		if familyOf(ip) == f {
			nodes.Elements[string(ip.AsSlice())] = ""
		}
	}
	udp, toPort := netrules.ProtocolField().Is(unix.IPPROTO_UDP), netrules.PortField().Is(byte(port>>8), byte(port))
	toNode := jumpRule("check", udp, toPort, netrules.Key{netrules.DestinationField(f)}.In(nodeSet))
	chains := map[string]netrules.TableChain{
		"forward": filterChain(netrules.HookForward, 0, toNode),
		"output":  filterChain(netrules.HookOutput, 0, toNode),
		"check": {Rules: []netrules.TableRule{
			dropRule("from the pod bridge", netrules.FromBridge(cniBridge)),
			dropRule("not from a node IP", netrules.AddrNotIn(f, false, nodeSet)),
			dropRule("not to a node IP", netrules.AddrNotIn(f, true, nodeSet)),
			dropRule("translated from a Service address", netrules.OriginalDestinationNotIn(f, nodeSet)),
			dropRule("translated from a Service port", udp, netrules.OriginalPortIsNot(port)),
		}},
	}
	if listening { // Otherwise the port may belong to another program.
		chains["input"] = filterChain(netrules.HookInput, afterIPVS, jumpRule("check", udp, toPort))
	}
	return netrules.Content{Sets: map[string]*netrules.Set{nodeSet: nodes}, Chains: chains}
}

// masqueradePortChain drops the first packet of a flow within the cluster if masquerading has chosen the VXLAN port as its
// source, because the other node would drop every reply. The kernel then discards the conntrack entry and chooses a port
// again for the next packet. Accepting the replies instead would let a pod reach the VXLAN socket after this node's entry
// has expired. pods is invalid if the pods lack the IP family.
func masqueradePortChain(f family, pods netip.Prefix, port uint16) netrules.TableChain {
	const afterSourceNAT = 120
	drop := func(destination netrules.Match) netrules.TableRule {
		return dropRule("masqueraded to the VXLAN port", netrules.ProtocolField().Is(unix.IPPROTO_UDP), netrules.SourcePortIs(port),
			netrules.FlowState(netrules.New), netrules.SourceTranslated(), netrules.Key{netrules.SourceField(f)}.In(nodeSet), destination)
	}
	chain := filterChain(netrules.HookPostrouting, afterSourceNAT, drop(netrules.Key{netrules.DestinationField(f)}.In(nodeSet)))
	if pods.IsValid() {
		chain.Rules = append(chain.Rules, drop(netrules.Toward(f, pods)))
	}
	return chain
}
