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

// The sets that there is one of.
const (
	setCluster  = "cluster-ips"      // fronts at cluster addresses
	setGuarded  = "source-ranges"    // front : the chain that drops who is not in its ranges
	setReserved = "reserved-ips"     // addresses that are for Services alone
	setHairpin  = "hairpins"         // address . the same address, of endpoints that may be on this node
	setClients  = "affinity-clients" // client . ticket, until the affinity ends
	setTickets  = "affinity-tickets" // cluster front . endpoint : ticket; a record, no rule uses it

	// maxClients bounds the kernel's memory. Further clients have no affinity, and go to one of the first 16 endpoints.
	maxClients = 1 << 20
)

// door names the sets of one kind of front. A chain of the same name takes what is in external, and in local.
type door struct {
	external string // fronts with external policy Cluster
	local    string // with external policy Local
	refused  string // without endpoints
	all      pool
	here     pool // for clients outside, with external policy Local
}

// pool names a map of slots, and the chain that draws from it.
type pool struct {
	slots   string // front . slot : endpoint
	special string // front : the chain that chooses instead
}

var (
	addresses = door{"external-ips", "external-ips-local", "refused-ips",
		pool{"endpoints", "special"}, pool{"local-endpoints", "local-special"}}
	nodePorts = door{"nodeports", "nodeports-local", "refused-nodeports",
		pool{"nodeport-endpoints", "nodeport-special"}, pool{"nodeport-local-endpoints", "nodeport-local-special"}}
)

// key is a packet's front.
func (d *door) key(f netrules.Family) netrules.Key {
	if d == &nodePorts {
		return netrules.Key{netrules.ProtocolField(), netrules.PortField()}
	}
	return netrules.Key{netrules.DestinationField(f), netrules.ProtocolField(), netrules.PortField()}
}

// A draw among at least as many slots as are filled is fair, or misses. A draw among fewer always hits, and leaves the last
// endpoints out: less than 0.2 % of any front's connections get that far.
const narrow = 16

var narrowDraws = []uint32{16, 16, 16, 16, 16, 16, 16, 16, 8, 8, 8, 8, 4, 4, 2, 1}

// wideDraws are for fronts that fill more than half of so many slots.
func wideDraws(slots uint32) []uint32 { return append(slices.Repeat([]uint32{slots}, 9), slots/2) }

func draw(f netrules.Family, d *door, p pool, draws []uint32) (rules []netrules.TableRule) {
	for _, n := range draws {
		rules = append(rules, rule(netrules.TranslateBy(f, append(d.key(f), netrules.RandomField(0, n)), p.slots)))
	}
	return rules
}

func rule(m ...netrules.Match) netrules.TableRule { return netrules.TableRule{Matches: m} }
func jump(chain string) netrules.Match            { return netrules.Verdict(netrules.Jump, chain) }

var (
	drop = netrules.Verdict(netrules.Drop, "")
	back = netrules.Verdict(netrules.Return, "")

	loopback  = netip.MustParsePrefix("127.0.0.0/8")
	loopback6 = netip.MustParsePrefix("::1/128")
)

// framer builds the fixed part of one family's table.
type framer struct {
	netrules.Frame
	f    netrules.Family
	cfg  Config
	mark uint32       // the bit that asks for masquerading
	pods netip.Prefix // invalid: not known
}

func base(f dataplane.Family, cfg Config, mark uint32) netrules.Frame {
	b := &framer{Frame: netrules.Frame{Chains: map[string]netrules.TableChain{}, Witness: "services"}, f: netrules.Family(f), cfg: cfg, mark: mark}
	if pods := ofFamily(cfg.ClusterCIDRs, f); len(pods) > 0 {
		b.pods = pods[0]
	}
	b.translation()
	b.door(&addresses)
	b.door(&nodePorts)
	b.affinity()
	b.masquerading()
	b.refusals()
	return b.Frame
}

func ofFamily(all []netip.Prefix, f dataplane.Family) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(all), func(p netip.Prefix) bool { return dataplane.FamilyOf(p.Addr()) != f })
}

// add appends a rule to a chain.
func (b *framer) add(chain string, m ...netrules.Match) {
	c := b.Chains[chain]
	c.Rules = append(c.Rules, rule(m...))
	b.Chains[chain] = c
}

// hook makes a chain that is asked just before iptables' one of this priority, as mode iptables has its rules at the head.
func (b *framer) hook(chain, typ string, hook uint32, priority int32) {
	b.Chains[chain] = netrules.TableChain{Hook: &netrules.Hook{Type: typ, Hook: hook, Priority: priority - 10}}
}

// in declares a plain set, and matches what is in it.
func (b *framer) in(key netrules.Key, set string) netrules.Match {
	b.Sets = append(b.Sets, netrules.SetType{Name: set, Key: key})
	return key.In(set)
}

// dispatch declares a verdict map, and follows it.
func (b *framer) dispatch(key netrules.Key, set string) netrules.Match {
	b.Sets = append(b.Sets, netrules.SetType{Name: set, Key: key, Verdicts: true})
	return key.Dispatch(set)
}

func (b *framer) masquerade() netrules.Match { return netrules.ChangeMark(b.mark, b.mark) }

func (b *framer) endpoint() netrules.Key {
	return netrules.Key{netrules.DestinationField(b.f), netrules.PortField()}
}

// translation finds the front of a connection's first packet.
func (b *framer) translation() {
	for chain, hook := range map[string]uint32{"nat-prerouting": unix.NF_INET_PRE_ROUTING, "nat-output": unix.NF_INET_LOCAL_OUT} {
		b.hook(chain, "nat", hook, -100)
		b.add(chain, jump("services"))
	}
	external := func(chain string, d *door) {
		b.add(chain, b.in(d.key(b.f), d.external), jump(d.external))
		b.add(chain, b.in(d.key(b.f), d.local), jump(d.local))
	}
	b.add("services", b.in(addresses.key(b.f), setCluster), jump(setCluster))
	b.add("services", b.dispatch(addresses.key(b.f), setGuarded))
	external("services", &addresses)
	// Neither node ports nor other programs' host ports are at these.
	b.add("services", b.in(netrules.Key{netrules.DestinationField(b.f)}, setReserved), netrules.KeepDestination(b.f))
	b.atNodePortAddresses("services", jump("node"))
	external("node", &nodePorts)

	switch {
	case b.cfg.MasqueradeAll:
		b.add(setCluster, b.masquerade())
	case b.pods.IsValid(): // who is no pod may not have a way back but through us
		b.add(setCluster, netrules.FromOutside(b.f, b.pods), b.masquerade())
	}
	b.add(setCluster, jump(addresses.all.slots))
}

// atNodePortAddresses ends a chain with what becomes of packets to the addresses that have node ports.
func (b *framer) atNodePortAddresses(chain string, do netrules.Match) {
	if b.f == netrules.IPv6 {
		b.add(chain, netrules.Toward(b.f, loopback6), back)
	} else if !b.cfg.LocalhostNodePorts {
		b.add(chain, netrules.Toward(b.f, loopback), back)
	}
	if len(b.cfg.NodePortAddresses) == 0 {
		b.add(chain, netrules.ToThisHost(), do)
	}
	for _, p := range ofFamily(b.cfg.NodePortAddresses, dataplane.Family(b.f)) {
		b.add(chain, netrules.Toward(b.f, p), netrules.ToThisHost(), do)
	}
}

// door leads from the fronts of one kind to their endpoints.
func (b *framer) door(d *door) {
	b.add(d.external, b.masquerade(), jump(d.all.slots))
	// Policy Local keeps the client's address and so stays on this node; pods and the node itself are not bound by it.
	if b.pods.IsValid() {
		b.add(d.local, netrules.From(b.f, b.pods), jump(d.all.slots))
	}
	b.add(d.local, netrules.FromThisHost(), b.masquerade(), jump(d.all.slots))
	b.add(d.local, jump(d.here.slots))
	for _, p := range []pool{d.all, d.here} {
		b.Sets = append(b.Sets, netrules.SetType{Name: p.slots, Key: append(d.key(b.f), netrules.RandomField(0, 1)), Value: b.endpoint()})
		b.add(p.slots, b.dispatch(d.key(b.f), p.special))
		for _, r := range draw(b.f, d, p, narrowDraws) {
			b.add(p.slots, r.Matches...)
		}
		b.add(p.slots, drop) // only other nodes have endpoints: a load balancer is to try one of them
	}
}

func (b *framer) affinity() {
	b.Sets = append(b.Sets,
		netrules.SetType{Name: setClients, Key: client(b.f, 0), Timed: maxClients},
		netrules.SetType{Name: setTickets, Key: slices.Concat(addresses.key(b.f), b.endpoint()), Value: netrules.Key{netrules.RandomField(0, 1)}})
}

// client is a packet's key in setClients.
func client(f netrules.Family, ticket uint32) netrules.Key {
	return netrules.Key{netrules.SourceField(f), netrules.RandomField(ticket, 1)}
}

func (b *framer) masquerading() {
	const chain = "nat-postrouting"
	b.hook(chain, "nat", unix.NF_INET_POST_ROUTING, 100)
	// Cleared, so that a packet that comes by again (a tunnel's) is not masqueraded twice.
	b.add(chain, netrules.HasMark(b.mark), netrules.ChangeMark(b.mark, 0), netrules.MasqueradeFully())
	// A pod that reaches itself must not see its own address as the other end.
	b.add(chain, netrules.FlowTranslated(), b.in(netrules.Key{netrules.SourceField(b.f), netrules.DestinationField(b.f)}, setHairpin), netrules.MasqueradeFully())
}

// refusals are for what was not translated.
func (b *framer) refusals() {
	fresh, reject := netrules.FlowState(netrules.New), jump("refuse")
	// The kernel rations ICMP errors, and TCP over IPv6 may take the first for no answer. Pings pass.
	b.add("refuse", netrules.ProtocolField().Is(byte(dataplane.TCP)), netrules.RefuseTCP())
	for _, p := range []dataplane.Protocol{dataplane.UDP, dataplane.SCTP} {
		b.add("refuse", netrules.ProtocolField().Is(byte(p)), netrules.RefusePort(b.f))
	}
	refused := b.in(addresses.key(b.f), addresses.refused)
	for chain, hook := range map[string]uint32{"filter-input": unix.NF_INET_LOCAL_IN, "filter-forward": unix.NF_INET_FORWARD, "filter-output": unix.NF_INET_LOCAL_OUT} {
		b.hook(chain, "filter", hook, 0)
		b.add(chain, fresh, refused, reject)
	}
	b.add("filter-input", fresh, b.in(nodePorts.key(b.f), nodePorts.refused), jump(nodePorts.refused))
	b.Chains[nodePorts.refused] = netrules.TableChain{}
	b.atNodePortAddresses(nodePorts.refused, reject)
	b.add("filter-input", fresh, netrules.Key{netrules.DestinationField(b.f)}.In(setReserved), reject)
	if b.f == netrules.IPv4 {
		// route_localnet, which node ports on the loopback need, would let the segment's other machines in to what listens
		// there alone (CVE-2020-8558). Here always, since the setting outlives the configuration that wanted it.
		b.add("filter-input", netrules.Toward(b.f, loopback), netrules.FromOutside(b.f, loopback), jump("localnet"))
		b.add("localnet", netrules.FlowState(netrules.Established|netrules.Related), back)
		b.add("localnet", netrules.FlowTranslated(), back)
		b.add("localnet", drop)
	}
}
