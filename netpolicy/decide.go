package netpolicy

import (
	"iter"
	"maps"
	"net/netip"
	"slices"
)

// DNS are the ports at which a pod always reaches its own node. The node answers the cluster's names itself, so a policy
// that allows the pods of a name server, as it would elsewhere, finds none.
var DNS = []Ports{{UDP, 53, 53}, {TCP, 53, 53}}

// Conn is a connection as its ends see it: after a Service's address was translated.
type Conn struct {
	From, To netip.Addr
	Protocol uint8
	Port     uint16 // of To
	ToNode   bool   // To is an address of this node itself
}

// Ruling is a rule that had a word on a connection.
type Ruling struct {
	Policy   string
	Tier     Tier
	Priority int32
	Number   int // among the policy's rules of that direction, from 1
	Rule
}

// Verdict is what is said of a connection at one of its ends.
type Verdict struct {
	Pod string // namespace/name; "": the end is no pod of this node, and nothing is said
	// Before are the rules that passed the connection on, and those with a Flaw that might have accepted it.
	Before []Ruling
	By     *Ruling // nil: no rule decides
	// Isolated are the policies for which it is forbidden: they isolate the pod, and none allows it.
	Isolated []string
}

// Allowed says whether the connection may pass at this end.
func (v Verdict) Allowed() bool {
	return len(v.Isolated) == 0 && (v.By == nil || v.By.Action == Accept)
}

// Decision is what a State says of a connection.
type Decision struct {
	Egress, Ingress Verdict
	None            bool // the cluster has no policy, and so has not told of its pods
}

// Allowed says whether the connection is made, as far as this node has a word in it.
func (d Decision) Allowed() bool { return d.Egress.Allowed() && d.Ingress.Allowed() }

// Decide says which rule decides a connection. Those that the node makes to its own pods are never asked about: they are
// allowed.
func (s *State) Decide(c Conn) Decision {
	if c.From == c.To { // a pod may always reach itself
		return Decision{}
	}
	return Decision{
		None:    !s.Any,
		Egress:  s.judge(c, c.From, c.To, func(p *Pod) []string { return p.Egress }, func(p *Policy) []Rule { return p.Egress }),
		Ingress: s.judge(c, c.To, c.From, func(p *Pod) []string { return p.Ingress }, func(p *Policy) []Rule { return p.Ingress }),
	}
}

func (s *State) judge(c Conn, pod, peer netip.Addr, isolated func(*Pod) []string, rules func(*Policy) []Rule) (v Verdict) {
	p := s.podAt(pod)
	if p == nil {
		return v
	}
	v.Pod = p.Name
	decides := func(tier Tier, names []string) bool {
		for name, policy := range s.Of(tier, names) {
			for i, r := range rules(policy) {
				ruling := Ruling{name, tier, policy.Priority, i + 1, r}
				switch matches := s.peer(r, peer) && s.port(r, c); {
				case matches && r.Action == Pass:
					v.Before = append(v.Before, ruling)
					return false
				case matches:
					v.By = &ruling
					return true
				case r.Flaw != "":
					v.Before = append(v.Before, ruling)
				}
			}
		}
		return false
	}
	switch {
	case c.ToNode && s.port(Rule{Ports: DNS}, c):
	case decides(Admin, p.Cluster), decides(Namespaced, isolated(p)):
	case len(isolated(p)) > 0 && !c.ToNode: // no NetworkPolicy keeps a pod from its node
		v.Isolated = isolated(p)
	default:
		decides(Baseline, p.Cluster)
	}
	return v
}

// Of goes through those of the policies named that are of a tier.
func (s *State) Of(tier Tier, names []string) iter.Seq2[string, *Policy] {
	return func(yield func(string, *Policy) bool) {
		for _, name := range names {
			if p := s.Policies[name]; p != nil && p.Tier == tier && !yield(name, p) {
				return
			}
		}
	}
}

func (s *State) podAt(a netip.Addr) *Pod {
	for _, uid := range slices.Sorted(maps.Keys(s.Pods)) {
		if p := s.Pods[uid]; slices.Contains(p.Addrs, a) {
			return p
		}
	}
	return nil
}

func (s *State) peer(r Rule, peer netip.Addr) bool {
	return r.Anyone || s.Sets[r.Peers].Has(Member{Addr: peer}) ||
		slices.ContainsFunc(r.Blocks, func(b Block) bool { return b.Contains(peer) })
}

func (s *State) port(r Rule, c Conn) bool {
	return r.AnyPort ||
		slices.ContainsFunc(r.Ports, func(p Ports) bool {
			return p.Protocol == c.Protocol && (p.First == 0 || p.First <= c.Port && c.Port <= p.Last)
		}) ||
		slices.ContainsFunc(r.Named, func(set string) bool {
			return s.Sets[set].Has(Member{Addr: c.To, Protocol: c.Protocol, Port: c.Port})
		})
}
