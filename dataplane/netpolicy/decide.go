package netpolicy

import (
	"iter"
	"maps"
	"net/netip"
	"slices"
)

// DNS lists the ports on which a pod can always reach its own node. The node itself serves cluster DNS, so the usual
// policy that allows traffic to DNS pods would select nothing.
var DNS = []Ports{{UDP, 53, 53}, {TCP, 53, 53}}

// Conn is a connection after Service address translation.
type Conn struct {
	From, To netip.Addr
	Protocol uint8
	Port     uint16 // destination port
	ToNode   bool   // To is an address of this node itself
}

// Ruling identifies a rule that affected the verdict on a connection.
type Ruling struct {
	Policy   string
	Tier     Tier
	Priority int32
	Number   int // 1-based index among the policy's rules of that direction
	Rule
}

// Verdict is the result of evaluating policies at one end of a connection.
type Verdict struct {
	Pod string // namespace/name; empty if this end is not a local pod and was not evaluated
	// Before lists the matching Pass rules, and the rules with a Flaw that might otherwise have accepted the
	// connection.
	Before []Ruling
	By     *Ruling // the deciding rule, or nil
	// Isolated lists the policies that isolate the pod, if the connection is denied because none of them allows it.
	Isolated []string
}

// Allowed says whether the connection may pass at this end.
func (v Verdict) Allowed() bool {
	return len(v.Isolated) == 0 && (v.By == nil || v.By.Action == Accept)
}

// Decision holds the verdicts for both ends of a connection.
type Decision struct {
	Egress, Ingress Verdict
	None            bool // the cluster has no policy, so the State lists no pods
}

// Allowed reports whether this node allows the connection.
func (d Decision) Allowed() bool { return d.Egress.Allowed() && d.Ingress.Allowed() }

// Decide evaluates the policies for a connection. It does not apply to connections from the node to its own pods, which
// are always allowed.
func (s *State) Decide(c Conn) Decision {
	if c.From == c.To { // a pod may always reach itself
		return Decision{}
	}
	return Decision{
		None:    !s.Any,
		Egress:  s.verdictForDirection(c, c.From, c.To, func(p *Pod) []string { return p.Egress }, func(p *Policy) []Rule { return p.Egress }),
		Ingress: s.verdictForDirection(c, c.To, c.From, func(p *Pod) []string { return p.Ingress }, func(p *Policy) []Rule { return p.Ingress }),
	}
}

func (s *State) verdictForDirection(c Conn, pod, peer netip.Addr, isolated func(*Pod) []string, rules func(*Policy) []Rule) (v Verdict) {
	p := s.podByIP(pod)
	if p == nil {
		return v
	}
	v.Pod = p.Name
	decides := func(tier Tier, names []string) bool {
		for name, policy := range s.Of(tier, names) {
			for i, r := range rules(policy) {
				ruling := Ruling{name, tier, policy.Priority, i + 1, r}
				switch matches := s.matchesPeer(r, peer) && s.matchesPort(r, c); {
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
	case c.ToNode && s.matchesPort(Rule{Ports: DNS}, c):
	case decides(Admin, p.Cluster), decides(Namespaced, isolated(p)):
	case len(isolated(p)) > 0 && !c.ToNode: // A NetworkPolicy never blocks traffic from a pod to its own node.
		v.Isolated = isolated(p)
	default:
		decides(Baseline, p.Cluster)
	}
	return v
}

// Of iterates over the named policies that belong to a tier.
func (s *State) Of(tier Tier, names []string) iter.Seq2[string, *Policy] {
	return func(yield func(string, *Policy) bool) {
		for _, name := range names {
			if p := s.Policies[name]; p != nil && p.Tier == tier && !yield(name, p) {
				return
			}
		}
	}
}

func (s *State) podByIP(a netip.Addr) *Pod {
	for _, uid := range slices.Sorted(maps.Keys(s.Pods)) {
		if p := s.Pods[uid]; slices.Contains(p.Addrs, a) {
			return p
		}
	}
	return nil
}

func (s *State) matchesPeer(r Rule, peer netip.Addr) bool {
	return r.Anyone || s.Sets[r.Peers].Has(Member{Addr: peer}) ||
		slices.ContainsFunc(r.Blocks, func(b Block) bool { return b.Contains(peer) })
}

func (s *State) matchesPort(r Rule, c Conn) bool {
	return r.AnyPort ||
		slices.ContainsFunc(r.Ports, func(p Ports) bool {
			return p.Protocol == c.Protocol && (p.First == 0 || p.First <= c.Port && c.Port <= p.Last)
		}) ||
		slices.ContainsFunc(r.Named, func(set string) bool {
			return s.Sets[set].Has(Member{Addr: c.To, Protocol: c.Protocol, Port: c.Port})
		})
}
