package packetfilter

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

const (
	// leaseChain accepts a packet if the lease is valid, and returns otherwise.
	leaseChain = "lease"
	// fenceChain accepts a packet if the lease is valid, and drops it otherwise.
	fenceChain     = "fence"
	essentialChain = "essential"
	serverChain    = "storage-server"
	exemptChain    = "from-exempt-pods"
	hostChain      = "host"
	commandChain   = "timer-commands"

	// The names of these sets end in 4 or 6.
	fencedSet   = "fenced-pods"
	exemptSet   = "exempt-pods"
	endpointSet = "storage-endpoints"
	serverSet   = "storage-servers"

	sourcePortSet      = "essential-source-ports"
	destinationPortSet = "essential-destination-ports"

	beforeNAT = -350 // after defragmentation, and before the raw table and connection tracking
	afterNAT  = 300
)

var (
	families = map[netrules.Family]string{netrules.IPv4: "4", netrules.IPv6: "6"}

	sourcePort      = netrules.Key{netrules.ProtocolField(), netrules.SourcePortField()}
	destinationPort = netrules.Key{netrules.ProtocolField(), netrules.PortField()}
	isTCP           = netrules.ProtocolField().Is(unix.IPPROTO_TCP)
	accept          = netrules.Verdict(netrules.Accept, "")
	drop            = netrules.Verdict(netrules.Drop, "")

	// Tunnels are essential for exempt pods. The rules have already seen the packets inside them.
	essentialProtocols = []byte{unix.IPPROTO_ICMP, unix.IPPROTO_ICMPV6, unix.IPPROTO_IGMP, unix.IPPROTO_IPIP, unix.IPPROTO_IPV6, unix.IPPROTO_GRE, unix.IPPROTO_ESP, unix.IPPROTO_AH}
	tunnelPorts        = []uint16{4789, 6081, 8472, 51820, 51821, 51871} // VXLAN, Geneve and WireGuard of other CNIs
	tcpServerPorts     = []uint16{22, 179}                               // SSH, BGP
	tcpClientPorts     = []uint16{53, 179}                               // DNS, BGP
	udpServerPorts     = []uint16{123}                                   // NTP
	udpClientPorts     = []uint16{53, 67, 123, 547}                      // DNS, DHCP, NTP, DHCPv6
	// A renewal needs the host's routes and its IPsec keys.
	routingProtocols = []byte{88, 89, 112}                              // EIGRP, OSPF, VRRP
	routingPorts     = []uint16{520, 521, 3784, 3785, 4784, 6696, 6784} // RIP, BFD and Babel, over UDP
	ikePorts         = []uint16{500, 4500}
	// An exempt pod or a local process can be a gateway to shared storage, so these ports are never essential.
	storagePorts = []uint16{445, 2049, 3260, 4420, 10809} // SMB, NFS, iSCSI, NVMe, NBD
)

func rule(matches ...netrules.Match) netrules.TableRule { return netrules.TableRule{Matches: matches} }

func jump(chain string) netrules.Match { return netrules.Verdict(netrules.Jump, chain) }

func baseChain(hook uint32, priority int32, rules []netrules.TableRule) netrules.TableChain {
	return netrules.TableChain{Hook: &netrules.Hook{Type: "filter", Hook: hook, Priority: priority}, Rules: rules}
}

func source(f netrules.Family) netrules.Key { return netrules.Key{netrules.SourceField(f)} }

func destination(f netrules.Family) netrules.Key { return netrules.Key{netrules.DestinationField(f)} }

func endpoint(f netrules.Family) netrules.Key { return append(destination(f), netrules.PortField()) }

// lookups returns a rule for each IP family that applies the verdict if the key is in that family's set.
func lookups(key func(netrules.Family) netrules.Key, set string, verdict netrules.Match) (rules []netrules.TableRule) {
	for _, f := range []netrules.Family{netrules.IPv4, netrules.IPv6} {
		rules = append(rules, rule(netrules.FamilyIs(f), key(f).In(set+families[f]), verdict))
	}
	return rules
}

// schema returns the fixed part of the table. A change of the sets or hooks makes an upgrade recreate the table.
func schema() netrules.Schema {
	sets := []netrules.SetType{timerSetType(), {Name: sourcePortSet, Key: sourcePort}, {Name: destinationPortSet, Key: destinationPort}}
	for f, suffix := range families {
		sets = append(sets, netrules.SetType{Name: endpointSet + suffix, Key: endpoint(f)})
		for _, name := range []string{fencedSet, exemptSet, serverSet} {
			sets = append(sets, netrules.SetType{Name: name + suffix, Key: destination(f)})
		}
	}
	essential := []netrules.TableRule{rule(sourcePort.In(sourcePortSet), accept), rule(destinationPort.In(destinationPortSet), accept)}
	for _, protocol := range slices.Concat(essentialProtocols, routingProtocols) {
		essential = append(essential, rule(netrules.ProtocolField().Is(protocol), accept))
	}
	const rst, ack = 0x04, 0x10
	return netrules.Schema{Sets: sets, Witness: fenceChain, Chains: map[string]netrules.TableChain{
		// Here a pod's packets have the pod's own address, whatever translates or encapsulates them in between.
		"from-pods": baseChain(netrules.HookPrerouting, beforeNAT, slices.Concat(
			lookups(source, fencedSet, jump(fenceChain)),
			lookups(source, exemptSet, jump(exemptChain)))),
		"to-pods": baseChain(netrules.HookPostrouting, beforeNAT, lookups(destination, fencedSet, jump(fenceChain))),
		// A volume may name its server by a cluster IP, so this chain comes before NAT.
		"to-storage": baseChain(netrules.HookOutput, beforeNAT, slices.Insert(storageRules(), 0, commandDispatchRule())),
		// A local address may be a Service that leads to another host, so this chain comes after NAT.
		hostChain:      baseChain(netrules.HookOutput, afterNAT, nil),
		serverChain:    {Rules: []netrules.TableRule{rule(jump(essentialChain)), rule(jump(fenceChain))}},
		essentialChain: {Rules: essential},
		commandChain:   {Rules: commandRules()},
		fenceChain: {Rules: []netrules.TableRule{
			rule(jump(leaseChain)),
			// A reset carries no data, and lets a server drop the connections that a cleanup has closed.
			rule(isTCP, netrules.TCPFlagsAre(rst), accept),
			rule(isTCP, netrules.TCPFlagsAre(rst|ack), accept),
			rule(netrules.FamilyIs(netrules.IPv6), netrules.NeighbourDiscovery(), accept),
			{Comment: "the fencing lease has expired: see noded fencing status", Matches: []netrules.Match{netrules.Count(), drop}},
		}},
	}}
}

// schemaWithoutTimers is for a second table, which must leave the timer commands to the first.
func schemaWithoutTimers() netrules.Schema {
	s := schema()
	s.Chains[commandChain] = netrules.TableChain{Rules: []netrules.TableRule{rule(accept)}}
	return s
}

func leaseRules(mode Mode) []netrules.TableRule {
	switch mode {
	case Open:
		return []netrules.TableRule{rule(accept)}
	case Leased:
		return confirmedTimerRules()
	default:
		return nil
	}
}

func storageRules() []netrules.TableRule {
	return append(lookups(endpoint, endpointSet, jump(fenceChain)), lookups(destination, serverSet, jump(serverChain))...)
}

func toPort(port uint16) netrules.Match { return netrules.PortField().Is(byte(port>>8), byte(port)) }

// cephRules cover the default ports of Ceph's monitors, OSDs and metadata servers. Other programs use that range too, so
// an essential port in it stays open.
func cephRules(from ...netrules.Match) (rules []netrules.TableRule) {
	for _, ports := range []netrules.Match{toPort(3300), toPort(6789), netrules.ToPortRange(6800, 7568)} {
		rules = append(rules, rule(slices.Concat([]netrules.Match{isTCP, ports}, from, []netrules.Match{jump(serverChain)})...))
	}
	return rules
}

// exemptPodRules cover a CSI node plugin that mounts the volumes of fenced pods from its own address.
func exemptPodRules(r Rules) []netrules.TableRule {
	rules := storageRules()
	if r.UnknownStorage {
		rules = append(rules, cephRules()...)
	}
	if r.WholeHost {
		for _, port := range storagePorts {
			rules = append(rules, rule(isTCP, toPort(port), jump(fenceChain)))
		}
	}
	return rules
}

func hostRules(wholeHost bool) []netrules.TableRule {
	if !wholeHost {
		return nil
	}
	// IPVS sends forwarded packets through the output hook too, so the rules check the source.
	rules := []netrules.TableRule{rule(jump(leaseChain))}
	for _, port := range storagePorts {
		rules = append(rules, rule(isTCP, toPort(port), netrules.FromThisHost(), jump(fenceChain)))
	}
	rules = append(rules, cephRules(netrules.FromThisHost())...)
	rules = append(rules, lookups(destination, exemptSet, accept)...)
	return append(rules, rule(jump(essentialChain)), rule(netrules.ToThisHost(), accept), rule(netrules.FromThisHost(), jump(fenceChain)))
}

// hold adds the variable part of the table.
func hold(table *netrules.IncrementalTable, r Rules) []*netrules.Item {
	items := []*netrules.Item{
		table.HoldChain(leaseChain, append(extendedLeaseRules(r), leaseRules(r.Mode)...)),
		table.HoldChain(extensionChain, extensionCommandRules(r.LeaseTime)),
		table.HoldChain(hostChain, hostRules(r.WholeHost)),
		table.HoldChain(exemptChain, exemptPodRules(r)),
	}
	address := func(set string, a netip.Addr, rest netrules.Tuple) {
		family := netrules.IPv6
		if a = a.Unmap(); a.Is4() {
			family = netrules.IPv4
		}
		items = append(items, table.Hold(set+families[family], append(netrules.Tuple{}.Addr(a), rest...), ""))
	}
	for _, a := range r.FencedPods {
		address(fencedSet, a, nil)
	}
	for _, a := range r.ExemptPods {
		address(exemptSet, a, nil)
	}
	for _, server := range r.Storage {
		if server.Port() == 0 {
			address(serverSet, server.Addr(), nil)
		} else {
			address(endpointSet, server.Addr(), netrules.Tuple{}.Port(server.Port()))
		}
	}
	ports := func(set string, protocol uint8, lists ...[]uint16) {
		for _, port := range slices.Concat(lists...) {
			items = append(items, table.Hold(set, netrules.Tuple{}.Protocol(protocol).Port(port), ""))
		}
	}
	ports(sourcePortSet, unix.IPPROTO_TCP, r.TCPPorts, tcpServerPorts)
	ports(destinationPortSet, unix.IPPROTO_TCP, r.TCPPorts, tcpClientPorts)
	ports(sourcePortSet, unix.IPPROTO_UDP, r.UDPPorts, udpServerPorts, ikePorts)
	ports(destinationPortSet, unix.IPPROTO_UDP, r.UDPPorts, udpClientPorts, tunnelPorts, routingPorts, ikePorts)
	return items
}
