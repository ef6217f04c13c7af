package nftables

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/netrules"
)

// Table is the name of the table of each family.
const Table = "tripod_services"

// The sets that are not part of a frontendKind. The comments use nft notation: "." concatenates and ":" maps.
const (
	setCluster         = "cluster-ips"      // ClusterIP frontends
	setSourceRanges    = "source-ranges"    // frontend : chain that enforces loadBalancerSourceRanges
	setReserved        = "reserved-ips"     // addresses that expose only Service ports
	setHairpin         = "hairpins"         // endpoint IP . the same IP, for endpoints that may be on this node
	setAffinityClients = "affinity-clients" // client IP . affinity ID, until the affinity expires
	setAffinityIDs     = "affinity-tickets" // ClusterIP frontend . endpoint : affinity ID; stored for restarts, not used by rules

	// maxClients limits kernel memory use. Additional clients get no affinity and go to one of the first 16 endpoints.
	maxClients = 1 << 20
)

// frontendKind names the sets for one kind of frontend: IP addresses or node ports. Packets that match the set external
// or local jump to a chain of the same name.
type frontendKind struct {
	external       string // frontends with externalTrafficPolicy Cluster
	local          string // frontends with externalTrafficPolicy Local
	refused        string // frontends without endpoints
	allEndpoints   endpointPool
	localEndpoints endpointPool // for external clients under externalTrafficPolicy Local
}

// endpointPool names a map of endpoint slots. A chain with the same name as the map picks a slot.
type endpointPool struct {
	slots     string // frontend . slot : endpoint
	overrides string // frontend : chain that replaces the default endpoint selection
}

var (
	addresses = frontendKind{"external-ips", "external-ips-local", "refused-ips",
		endpointPool{"endpoints", "special"}, endpointPool{"local-endpoints", "local-special"}}
	nodePorts = frontendKind{"nodeports", "nodeports-local", "refused-nodeports",
		endpointPool{"nodeport-endpoints", "nodeport-special"}, endpointPool{"nodeport-local-endpoints", "nodeport-local-special"}}
)

// key returns the packet fields that identify a frontend of this kind.
func (kind *frontendKind) key(f netrules.Family) netrules.Key {
	if kind == &nodePorts {
		return netrules.Key{netrules.ProtocolField(), netrules.PortField()}
	}
	return netrules.Key{netrules.DestinationField(f), netrules.ProtocolField(), netrules.PortField()}
}

// defaultSlots is the most endpoints that the shared selection chain supports. Each of its rules picks a random slot
// below a modulus. A modulus of at least the endpoint count either picks uniformly or finds an empty slot and falls
// through. A smaller modulus always succeeds but skips the last endpoints. Fewer than 0.2% of a frontend's connections
// reach such a rule.
const defaultSlots = 16

var defaultModuli = []uint32{16, 16, 16, 16, 16, 16, 16, 16, 8, 8, 8, 8, 4, 4, 2, 1}

// largeModuli returns the moduli for a frontend whose endpoints fill more than half of the given slots.
func largeModuli(slots uint32) []uint32 { return append(slices.Repeat([]uint32{slots}, 9), slots/2) }

func selectionRules(f netrules.Family, kind *frontendKind, p endpointPool, moduli []uint32) (rules []netrules.TableRule) {
	for _, n := range moduli {
		rules = append(rules, rule(netrules.TranslateBy(f, append(kind.key(f), netrules.RandomField(0, n)), p.slots)))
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
	schema  netrules.Schema
	f       netrules.Family
	cfg     Config
	mark    uint32       // the bit that asks for masquerading
	podCIDR netip.Prefix // the zero value if unknown
}

func buildSchema(f dataplane.Family, cfg Config, mark uint32) netrules.Schema {
	b := &schemaBuilder{schema: netrules.Schema{Chains: map[string]netrules.TableChain{}, Witness: "services"}, f: netrules.Family(f), cfg: cfg, mark: mark}
	if podCIDR := ofFamily(cfg.ClusterCIDRs, f); len(podCIDR) > 0 {
		b.podCIDR = podCIDR[0]
	}
	b.addServiceLookup()
	b.addEndpointSelection(&addresses)
	b.addEndpointSelection(&nodePorts)
	b.addAffinitySets()
	b.addMasqueradeRules()
	b.addRejectRules()
	return b.schema
}

func ofFamily(all []netip.Prefix, f dataplane.Family) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(all), func(p netip.Prefix) bool { return dataplane.FamilyOf(p.Addr()) != f })
}

// add appends a rule to a chain.
func (b *schemaBuilder) add(chain string, m ...netrules.Match) {
	c := b.schema.Chains[chain]
	c.Rules = append(c.Rules, rule(m...))
	b.schema.Chains[chain] = c
}

// hook adds a base chain that runs just before the iptables chain of the given priority. This mirrors iptables mode,
// which inserts its rules at the head of that chain.
func (b *schemaBuilder) hook(chain, typ string, hook uint32, priority int32) {
	b.schema.Chains[chain] = netrules.TableChain{Hook: &netrules.Hook{Type: typ, Hook: hook, Priority: priority - 10}}
}

// matchSet declares a plain set and returns a match on it.
func (b *schemaBuilder) matchSet(key netrules.Key, set string) netrules.Match {
	b.schema.Sets = append(b.schema.Sets, netrules.SetType{Name: set, Key: key})
	return key.In(set)
}

// dispatch declares a verdict map and returns a lookup in it.
func (b *schemaBuilder) dispatch(key netrules.Key, set string) netrules.Match {
	b.schema.Sets = append(b.schema.Sets, netrules.SetType{Name: set, Key: key, Verdicts: true})
	return key.Dispatch(set)
}

func (b *schemaBuilder) masquerade() netrules.Match { return netrules.ChangeMark(b.mark, b.mark) }

func (b *schemaBuilder) endpoint() netrules.Key {
	return netrules.Key{netrules.DestinationField(b.f), netrules.PortField()}
}

// addServiceLookup adds the NAT rules that find the frontend for a connection's first packet.
func (b *schemaBuilder) addServiceLookup() {
	for chain, hook := range map[string]uint32{"nat-prerouting": unix.NF_INET_PRE_ROUTING, "nat-output": unix.NF_INET_LOCAL_OUT} {
		b.hook(chain, "nat", hook, -100)
		b.add(chain, jump("services"))
	}
	external := func(chain string, kind *frontendKind) {
		b.add(chain, b.matchSet(kind.key(b.f), kind.external), jump(kind.external))
		b.add(chain, b.matchSet(kind.key(b.f), kind.local), jump(kind.local))
	}
	b.add("services", b.matchSet(addresses.key(b.f), setCluster), jump(setCluster))
	b.add("services", b.dispatch(addresses.key(b.f), setSourceRanges))
	external("services", &addresses)
	// Reserved IPs must not expose node ports or other programs' host ports.
	b.add("services", b.matchSet(netrules.Key{netrules.DestinationField(b.f)}, setReserved), netrules.KeepDestination(b.f))
	b.atNodePortAddresses("services", jump("node"))
	external("node", &nodePorts)

	switch {
	case b.cfg.MasqueradeAll:
		b.add(setCluster, b.masquerade())
	case b.podCIDR.IsValid(): // Replies to a client that is not a pod might otherwise bypass this node.
		b.add(setCluster, netrules.FromOutside(b.f, b.podCIDR), b.masquerade())
	}
	b.add(setCluster, jump(addresses.allEndpoints.slots))
}

// atNodePortAddresses ends a chain with rules that apply do to packets for the addresses that serve node ports.
func (b *schemaBuilder) atNodePortAddresses(chain string, do netrules.Match) {
	if b.f == netrules.IPv6 {
		b.add(chain, netrules.Toward(b.f, loopback6), returnVerdict)
	} else if !b.cfg.LocalhostNodePorts {
		b.add(chain, netrules.Toward(b.f, loopback), returnVerdict)
	}
	if len(b.cfg.NodePortAddresses) == 0 {
		b.add(chain, netrules.ToThisHost(), do)
	}
	for _, p := range ofFamily(b.cfg.NodePortAddresses, dataplane.Family(b.f)) {
		b.add(chain, netrules.Toward(b.f, p), netrules.ToThisHost(), do)
	}
}

// addEndpointSelection adds the chains that send connections from one kind of frontend to its endpoints.
func (b *schemaBuilder) addEndpointSelection(kind *frontendKind) {
	b.add(kind.external, b.masquerade(), jump(kind.allEndpoints.slots))
	// Policy Local preserves the client IP and uses only local endpoints. It does not apply to traffic from pods or
	// from the node itself.
	if b.podCIDR.IsValid() {
		b.add(kind.local, netrules.From(b.f, b.podCIDR), jump(kind.allEndpoints.slots))
	}
	b.add(kind.local, netrules.FromThisHost(), b.masquerade(), jump(kind.allEndpoints.slots))
	b.add(kind.local, jump(kind.localEndpoints.slots))
	for _, p := range []endpointPool{kind.allEndpoints, kind.localEndpoints} {
		b.schema.Sets = append(b.schema.Sets, netrules.SetType{Name: p.slots, Key: append(kind.key(b.f), netrules.RandomField(0, 1)), Value: b.endpoint()})
		b.add(p.slots, b.dispatch(kind.key(b.f), p.overrides))
		for _, r := range selectionRules(b.f, kind, p, defaultModuli) {
			b.add(p.slots, r.Matches...)
		}
		b.add(p.slots, drop) // All endpoints are on other nodes, so the load balancer should try one of those.
	}
}

func (b *schemaBuilder) addAffinitySets() {
	b.schema.Sets = append(b.schema.Sets,
		netrules.SetType{Name: setAffinityClients, Key: affinityKey(b.f, 0), Timed: maxClients},
		netrules.SetType{Name: setAffinityIDs, Key: slices.Concat(addresses.key(b.f), b.endpoint()), Value: netrules.Key{netrules.RandomField(0, 1)}})
}

// affinityKey returns a packet's key in setAffinityClients.
func affinityKey(f netrules.Family, affinityID uint32) netrules.Key {
	return netrules.Key{netrules.SourceField(f), netrules.RandomField(affinityID, 1)}
}

func (b *schemaBuilder) addMasqueradeRules() {
	const chain = "nat-postrouting"
	b.hook(chain, "nat", unix.NF_INET_POST_ROUTING, 100)
	// Clear the mark, so that a packet that passes again after encapsulation is not masqueraded twice.
	b.add(chain, netrules.HasMark(b.mark), netrules.ChangeMark(b.mark, 0), netrules.MasqueradeFully())
	// Masquerade hairpin traffic: a pod that reaches itself through a Service must not see its own IP as the source.
	b.add(chain, netrules.FlowTranslated(), b.matchSet(netrules.Key{netrules.SourceField(b.f), netrules.DestinationField(b.f)}, setHairpin), netrules.MasqueradeFully())
}

// addRejectRules adds the filter rules for packets that were not sent to an endpoint.
func (b *schemaBuilder) addRejectRules() {
	isNew, reject := netrules.FlowState(netrules.New), jump("refuse")
	// Reject TCP with a reset, because the kernel rate-limits ICMP errors and TCP over IPv6 may ignore the first one.
	// Pings are allowed.
	b.add("refuse", netrules.ProtocolField().Is(byte(dataplane.TCP)), netrules.RefuseTCP())
	for _, p := range []dataplane.Protocol{dataplane.UDP, dataplane.SCTP} {
		b.add("refuse", netrules.ProtocolField().Is(byte(p)), netrules.RefusePort(b.f))
	}
	refused := b.matchSet(addresses.key(b.f), addresses.refused)
	for chain, hook := range map[string]uint32{"filter-input": unix.NF_INET_LOCAL_IN, "filter-forward": unix.NF_INET_FORWARD, "filter-output": unix.NF_INET_LOCAL_OUT} {
		b.hook(chain, "filter", hook, 0)
		b.add(chain, isNew, refused, reject)
	}
	b.add("filter-input", isNew, b.matchSet(nodePorts.key(b.f), nodePorts.refused), jump(nodePorts.refused))
	b.schema.Chains[nodePorts.refused] = netrules.TableChain{}
	b.atNodePortAddresses(nodePorts.refused, reject)
	b.add("filter-input", isNew, netrules.Key{netrules.DestinationField(b.f)}.In(setReserved), reject)
	if b.f == netrules.IPv4 {
		// Node ports on loopback need route_localnet, which would let other hosts on the L2 network reach servers bound
		// to loopback (CVE-2020-8558). These rules are always installed, because the sysctl stays set after the option
		// is disabled.
		b.add("filter-input", netrules.Toward(b.f, loopback), netrules.FromOutside(b.f, loopback), jump("localnet"))
		b.add("localnet", netrules.FlowState(netrules.Established|netrules.Related), returnVerdict)
		b.add("localnet", netrules.FlowTranslated(), returnVerdict)
		b.add("localnet", drop)
	}
}
