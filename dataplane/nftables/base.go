package nftables

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// Table is the name of the table of each family.
const Table = "tripod_services"

// The sets that are not part of a frontendKind. The comments use nft notation: "." concatenates and ":" maps.
const (
	clusterIPsSet      = "cluster-ips"      // ClusterIP frontends
	sourceRangesSet    = "source-ranges"    // frontend : chain that enforces loadBalancerSourceRanges
	reservedIPsSet     = "reserved-ips"     // addresses that expose only Service ports
	hairpinSet         = "hairpins"         // endpoint IP . the same IP, for endpoints that may be on this node
	affinityClientsSet = "affinity-clients" // client IP . affinity ID, until the affinity expires
	affinityIDsSet     = "affinity-tickets" // ClusterIP frontend . endpoint : affinity ID; stored for restarts, not used by rules

	// maxAffinityClients limits kernel memory use. Additional clients get no affinity and go to one of the first 16 endpoints.
	maxAffinityClients = 1 << 20
)

// frontendKind names the sets for one kind of frontend: IP addresses or node ports. Packets that match the set external
// or local jump to a chain of the same name.
type frontendKind struct {
	clusterPolicySet string // frontends with externalTrafficPolicy Cluster
	localPolicySet   string // frontends with externalTrafficPolicy Local
	noEndpointsSet   string // frontends without endpoints
	allEndpoints     endpointPool
	localEndpoints   endpointPool // for external clients under externalTrafficPolicy Local
}

// endpointPool names a map of endpoint slots. A chain with the same name as the map picks a slot.
type endpointPool struct {
	endpointSlotMap      string // frontend . slot : endpoint
	selectionOverrideMap string // frontend : chain that replaces the default endpoint selection
}

var (
	ipFrontends = frontendKind{"external-ips", "external-ips-local", "refused-ips",
		endpointPool{"endpoints", "special"}, endpointPool{"local-endpoints", "local-special"}}
	nodePortFrontends = frontendKind{"nodeports", "nodeports-local", "refused-nodeports",
		endpointPool{"nodeport-endpoints", "nodeport-special"}, endpointPool{"nodeport-local-endpoints", "nodeport-local-special"}}
)

// lookupKey returns the packet fields that identify a frontend of this kind.
func (kind *frontendKind) lookupKey(f netrules.Family) netrules.Key {
	if kind == &nodePortFrontends {
		return netrules.Key{netrules.ProtocolField(), netrules.PortField()}
	}
	return netrules.Key{netrules.DestinationField(f), netrules.ProtocolField(), netrules.PortField()}
}

// defaultEndpointSlots is the most endpoints that the shared selection chain supports. Each of its rules picks a random slot
// below a modulus. A modulus of at least the endpoint count either picks uniformly or finds an empty slot and falls
// through. A smaller modulus always succeeds but skips the last endpoints. Fewer than 0.2% of a frontend's connections
// reach such a rule.
const defaultEndpointSlots = 16

var defaultSelectionModuli = []uint32{16, 16, 16, 16, 16, 16, 16, 16, 8, 8, 8, 8, 4, 4, 2, 1}

// selectionModuliForSlots returns the moduli for a frontend whose endpoints fill more than half of the given slots.
func selectionModuliForSlots(slots uint32) []uint32 {
	return append(slices.Repeat([]uint32{slots}, 9), slots/2)
}

func selectionRules(f netrules.Family, kind *frontendKind, p endpointPool, moduli []uint32) (rules []netrules.TableRule) {
	for _, n := range moduli {
		rules = append(rules, rule(netrules.TranslateBy(f, append(kind.lookupKey(f), netrules.RandomField(0, n)), p.endpointSlotMap)))
	}
	return rules
}

func rule(m ...netrules.Match) netrules.TableRule { return netrules.TableRule{Matches: m} }
func jump(chain string) netrules.Match            { return netrules.Verdict(netrules.Jump, chain) }

var (
	drop          = netrules.Verdict(netrules.Drop, "")
	returnVerdict = netrules.Verdict(netrules.Return, "")

	loopback  = netip.MustParsePrefix("127.0.0.0/8")
	loopback6 = netip.MustParsePrefix("::1/128")
)

// schemaBuilder builds the fixed part of one IP family's table.
type schemaBuilder struct {
	schema         netrules.Schema
	ipFamily       netrules.Family
	cfg            Config
	masqueradeMark uint32       // the bit that asks for masquerading
	podCIDR        netip.Prefix // the zero value if unknown
}

func buildSchema(f dataplane.Family, cfg Config, mark uint32) netrules.Schema {
	b := &schemaBuilder{schema: netrules.Schema{Chains: map[string]netrules.TableChain{}, Witness: "services"}, ipFamily: netrules.Family(f), cfg: cfg, masqueradeMark: mark}
	if podCIDR := prefixesOfFamily(cfg.ClusterCIDRs, f); len(podCIDR) > 0 {
		b.podCIDR = podCIDR[0]
	}
	b.addServiceLookup()
	b.addEndpointSelection(&ipFrontends)
	b.addEndpointSelection(&nodePortFrontends)
	b.addAffinitySets()
	b.addMasqueradeRules()
	b.addRejectRules()
	return b.schema
}

func prefixesOfFamily(all []netip.Prefix, f dataplane.Family) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(all), func(p netip.Prefix) bool { return dataplane.FamilyOf(p.Addr()) != f })
}

// addRule appends a rule to a chain.
func (b *schemaBuilder) addRule(chain string, m ...netrules.Match) {
	c := b.schema.Chains[chain]
	c.Rules = append(c.Rules, rule(m...))
	b.schema.Chains[chain] = c
}

// addBaseChain adds a base chain that runs just before the iptables chain of the given priority. This mirrors iptables mode,
// which inserts its rules at the head of that chain.
func (b *schemaBuilder) addBaseChain(chain, typ string, hook uint32, priority int32) {
	b.schema.Chains[chain] = netrules.TableChain{Hook: &netrules.Hook{Type: typ, Hook: hook, Priority: priority - 10}}
}

// matchSet declares a plain set and returns a match on it.
func (b *schemaBuilder) matchSet(key netrules.Key, set string) netrules.Match {
	b.schema.Sets = append(b.schema.Sets, netrules.SetType{Name: set, Key: key})
	return key.In(set)
}

// verdictMapLookup declares a verdict map and returns a lookup in it.
func (b *schemaBuilder) verdictMapLookup(key netrules.Key, set string) netrules.Match {
	b.schema.Sets = append(b.schema.Sets, netrules.SetType{Name: set, Key: key, Verdicts: true})
	return key.Dispatch(set)
}

func (b *schemaBuilder) markForMasquerade() netrules.Match {
	return netrules.ChangeMark(b.masqueradeMark, b.masqueradeMark)
}

func (b *schemaBuilder) endpointKey() netrules.Key {
	return netrules.Key{netrules.DestinationField(b.ipFamily), netrules.PortField()}
}

// addServiceLookup adds the NAT rules that find the frontend for a connection's first packet.
func (b *schemaBuilder) addServiceLookup() {
	for chain, hook := range map[string]uint32{"nat-prerouting": unix.NF_INET_PRE_ROUTING, "nat-output": unix.NF_INET_LOCAL_OUT} {
		b.addBaseChain(chain, "nat", hook, -100)
		b.addRule(chain, jump("services"))
	}
	external := func(chain string, kind *frontendKind) {
		b.addRule(chain, b.matchSet(kind.lookupKey(b.ipFamily), kind.clusterPolicySet), jump(kind.clusterPolicySet))
		b.addRule(chain, b.matchSet(kind.lookupKey(b.ipFamily), kind.localPolicySet), jump(kind.localPolicySet))
	}
	b.addRule("services", b.matchSet(ipFrontends.lookupKey(b.ipFamily), clusterIPsSet), jump(clusterIPsSet))
	b.addRule("services", b.verdictMapLookup(ipFrontends.lookupKey(b.ipFamily), sourceRangesSet))
	external("services", &ipFrontends)
	// Reserved IPs must not expose node ports or other programs' host ports.
	b.addRule("services", b.matchSet(netrules.Key{netrules.DestinationField(b.ipFamily)}, reservedIPsSet), netrules.KeepDestination(b.ipFamily))
	b.addNodePortAddressRules("services", jump("node"))
	external("node", &nodePortFrontends)

	switch {
	case b.cfg.MasqueradeAll:
		b.addRule(clusterIPsSet, b.markForMasquerade())
	case b.podCIDR.IsValid(): // Replies to a client that is not a pod might otherwise bypass this node.
		b.addRule(clusterIPsSet, netrules.FromOutside(b.ipFamily, b.podCIDR), b.markForMasquerade())
	}
	b.addRule(clusterIPsSet, jump(ipFrontends.allEndpoints.endpointSlotMap))
}

// addNodePortAddressRules ends a chain with rules that apply do to packets for the addresses that serve node ports.
func (b *schemaBuilder) addNodePortAddressRules(chain string, do netrules.Match) {
	if b.ipFamily == netrules.IPv6 {
		b.addRule(chain, netrules.Toward(b.ipFamily, loopback6), returnVerdict)
	} else if !b.cfg.LocalhostNodePorts {
		b.addRule(chain, netrules.Toward(b.ipFamily, loopback), returnVerdict)
	}
	if len(b.cfg.NodePortAddresses) == 0 {
		b.addRule(chain, netrules.ToThisHost(), do)
	}
	for _, p := range prefixesOfFamily(b.cfg.NodePortAddresses, dataplane.Family(b.ipFamily)) {
		b.addRule(chain, netrules.Toward(b.ipFamily, p), netrules.ToThisHost(), do)
	}
}

// addEndpointSelection adds the chains that send connections from one kind of frontend to its endpoints.
func (b *schemaBuilder) addEndpointSelection(kind *frontendKind) {
	b.addRule(kind.clusterPolicySet, b.markForMasquerade(), jump(kind.allEndpoints.endpointSlotMap))
	// Policy Local preserves the client IP and uses only local endpoints. It does not apply to traffic from pods or
	// from the node itself.
	if b.podCIDR.IsValid() {
		b.addRule(kind.localPolicySet, netrules.From(b.ipFamily, b.podCIDR), jump(kind.allEndpoints.endpointSlotMap))
	}
	b.addRule(kind.localPolicySet, netrules.FromThisHost(), b.markForMasquerade(), jump(kind.allEndpoints.endpointSlotMap))
	b.addRule(kind.localPolicySet, jump(kind.localEndpoints.endpointSlotMap))
	for _, p := range []endpointPool{kind.allEndpoints, kind.localEndpoints} {
		b.schema.Sets = append(b.schema.Sets, netrules.SetType{Name: p.endpointSlotMap, Key: append(kind.lookupKey(b.ipFamily), netrules.RandomField(0, 1)), Value: b.endpointKey()})
		b.addRule(p.endpointSlotMap, b.verdictMapLookup(kind.lookupKey(b.ipFamily), p.selectionOverrideMap))
		for _, r := range selectionRules(b.ipFamily, kind, p, defaultSelectionModuli) {
			b.addRule(p.endpointSlotMap, r.Matches...)
		}
		b.addRule(p.endpointSlotMap, drop) // All endpoints are on other nodes, so the load balancer should try one of those.
	}
}

func (b *schemaBuilder) addAffinitySets() {
	b.schema.Sets = append(b.schema.Sets,
		netrules.SetType{Name: affinityClientsSet, Key: affinityKey(b.ipFamily, 0), Timed: maxAffinityClients},
		netrules.SetType{Name: affinityIDsSet, Key: slices.Concat(ipFrontends.lookupKey(b.ipFamily), b.endpointKey()), Value: netrules.Key{netrules.RandomField(0, 1)}})
}

// affinityKey returns a packet's key in affinityClientsSet.
func affinityKey(f netrules.Family, affinityID uint32) netrules.Key {
	return netrules.Key{netrules.SourceField(f), netrules.RandomField(affinityID, 1)}
}

func (b *schemaBuilder) addMasqueradeRules() {
	const chain = "nat-postrouting"
	b.addBaseChain(chain, "nat", unix.NF_INET_POST_ROUTING, 100)
	// Clear the mark, so that a packet that passes again after encapsulation is not masqueraded twice.
	b.addRule(chain, netrules.HasMark(b.masqueradeMark), netrules.ChangeMark(b.masqueradeMark, 0), netrules.MasqueradeFully())
	// Masquerade hairpin traffic: a pod that reaches itself through a Service must not see its own IP as the source.
	b.addRule(chain, netrules.FlowTranslated(), b.matchSet(netrules.Key{netrules.SourceField(b.ipFamily), netrules.DestinationField(b.ipFamily)}, hairpinSet), netrules.MasqueradeFully())
}

// addRejectRules adds the filter rules for packets that were not sent to an endpoint.
func (b *schemaBuilder) addRejectRules() {
	isNew, reject := netrules.FlowState(netrules.New), jump("refuse")
	// Reject TCP with a reset, because the kernel rate-limits ICMP errors and TCP over IPv6 may ignore the first one.
	// Pings are allowed.
	b.addRule("refuse", netrules.ProtocolField().Is(byte(dataplane.TCP)), netrules.RefuseTCP())
	for _, p := range []dataplane.Protocol{dataplane.UDP, dataplane.SCTP} {
		b.addRule("refuse", netrules.ProtocolField().Is(byte(p)), netrules.RefusePort(b.ipFamily))
	}
	refused := b.matchSet(ipFrontends.lookupKey(b.ipFamily), ipFrontends.noEndpointsSet)
	for chain, hook := range map[string]uint32{"filter-input": unix.NF_INET_LOCAL_IN, "filter-forward": unix.NF_INET_FORWARD, "filter-output": unix.NF_INET_LOCAL_OUT} {
		b.addBaseChain(chain, "filter", hook, 0)
		b.addRule(chain, isNew, refused, reject)
	}
	b.addRule("filter-input", isNew, b.matchSet(nodePortFrontends.lookupKey(b.ipFamily), nodePortFrontends.noEndpointsSet), jump(nodePortFrontends.noEndpointsSet))
	b.schema.Chains[nodePortFrontends.noEndpointsSet] = netrules.TableChain{}
	b.addNodePortAddressRules(nodePortFrontends.noEndpointsSet, reject)
	b.addRule("filter-input", isNew, netrules.Key{netrules.DestinationField(b.ipFamily)}.In(reservedIPsSet), reject)
	if b.ipFamily == netrules.IPv4 {
		// Node ports on loopback need route_localnet, which would let other hosts on the L2 network reach servers bound
		// to loopback (CVE-2020-8558). These rules are always installed, because the sysctl stays set after the option
		// is disabled.
		b.addRule("filter-input", netrules.Toward(b.ipFamily, loopback), netrules.FromOutside(b.ipFamily, loopback), jump("localnet"))
		b.addRule("localnet", netrules.FlowState(netrules.Established|netrules.Related), returnVerdict)
		b.addRule("localnet", netrules.FlowTranslated(), returnVerdict)
		b.addRule("localnet", drop)
	}
}
