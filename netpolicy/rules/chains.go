package rules

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netrules"
)

var verbs = map[netpolicy.Action]netrules.Verb{netpolicy.Accept: netrules.Accept, netpolicy.Deny: netrules.Drop, netpolicy.Pass: netrules.Return}

// rule ends with a verdict. What is dropped is counted.
func rule(comment string, v netrules.Verb, matches ...netrules.Match) netrules.TableRule {
	if v == netrules.Drop {
		matches = append(matches, netrules.Count())
	}
	return netrules.TableRule{Matches: append(matches, netrules.Verdict(v, "")), Comment: comment}
}

// chain is what was made of some policies. It serves until one of them changes.
type chain struct {
	of    []*netpolicy.Policy
	rules []netrules.TableRule
	sets  map[string]*netrules.Set // that they look into
}

// chain has a chain in the table whose rules depend on these policies alone, and returns its name.
func (b *builder) chain(kind string, policies []string, rules func() []netrules.TableRule) string {
	name := kind + "-" + digest(strings.Join(policies, " "))
	if _, ok := b.c.Chains[name]; ok {
		return name
	}
	of := make([]*netpolicy.Policy, len(policies))
	for i, policy := range policies {
		of[i] = b.s.Policies[policy]
	}
	c := b.p.chains[name]
	if c == nil || !slices.Equal(c.of, of) {
		b.sets = map[string]*netrules.Set{}
		c = &chain{of, rules(), b.sets}
	}
	b.p.chains[name], b.c.Chains[name] = c, netrules.TableChain{Rules: c.rules}
	maps.Copy(b.c.Sets, c.sets)
	return name
}

// pod makes the chain for all pods with the policies of this one; "" where they have nothing to say of a direction.
func (b *builder) pod(d direction, pod *netpolicy.Pod) string {
	admin, isolated, baseline := b.tier(d, netpolicy.Admin, pod.Cluster), d.isolated(pod), []netrules.TableRule(nil)
	final := len(isolated) > 0 && !d.toNode
	if !final {
		baseline = b.tier(d, netpolicy.Baseline, pod.Cluster)
	}
	if !final && len(admin)+len(baseline) == 0 {
		return ""
	}
	return b.chain("pods/"+d.name, slices.Concat(pod.Cluster, isolated), func() []netrules.TableRule {
		rules := append([]netrules.TableRule{rule("a pod reaches itself", netrules.Accept, netrules.FlowEndsIn(b.p.Family, "self"))}, admin...)
		for _, a := range b.allowed(d, isolated) {
			rules = append(rules, b.rules(d, a, netrules.Accept)...)
		}
		if final {
			rules = append(rules, rule("no policy allows it", netrules.Drop))
		}
		return append(rules, baseline...)
	})
}

// tier makes a chain of the cluster's policies of one tier, from which Pass returns, and gives the rule that jumps to it;
// none where they have no rules.
func (b *builder) tier(d direction, tier netpolicy.Tier, policies []string) []netrules.TableRule {
	var names []string
	for name, p := range b.s.Of(tier, policies) {
		if len(d.rules(p)) > 0 {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	chain := b.chain(strings.ToLower(string(tier))+"/"+d.name, names, func() []netrules.TableRule {
		rules := []netrules.TableRule{rule("of no connection: no Deny would match it", netrules.Drop, netrules.Untracked())}
		for _, name := range names {
			for i, r := range d.rules(b.s.Policies[name]) {
				g := &group{ports: r, by: fmt.Sprintf("%s, rule %d", name, i+1)}
				g.add(r)
				rules = append(rules, b.rules(d, g, verbs[r.Action])...)
			}
		}
		return rules
	})
	return []netrules.TableRule{{Matches: []netrules.Match{netrules.Verdict(netrules.Jump, chain)}}}
}

// rules give a verdict on the connections of a group.
func (b *builder) rules(d direction, g *group, v netrules.Verb) (out []netrules.TableRule) {
	for _, peer := range b.peers(d, g) {
		for _, port := range b.ports(g.ports) {
			out = append(out, rule(g.by, v, slices.Concat(port, peer)...))
		}
	}
	return out
}

// group is peers at the same ports.
type group struct {
	ports  netpolicy.Rule // of which only those count
	by     string         // the policies, for a person who lists the rules
	anyone bool
	peers  []string // sets
	blocks []netpolicy.Block
}

func (g *group) add(r netpolicy.Rule) {
	g.anyone = g.anyone || r.Anyone
	g.blocks = append(g.blocks, r.Blocks...)
	if r.Peers != "" {
		g.peers = append(g.peers, r.Peers)
	}
}

// allowed gathers the rules of policies by their ports.
func (b *builder) allowed(d direction, policies []string) []*group {
	found := map[string]*group{}
	for _, policy := range policies {
		pol := b.s.Policies[policy]
		if pol == nil {
			continue
		}
		for _, r := range d.rules(pol) {
			key := ""
			if !r.AnyPort {
				key = fmt.Sprint(r.Ports, r.Named)
			}
			a := found[key]
			if a == nil {
				a = &group{ports: r, by: policy}
				found[key] = a
			} else if !strings.HasSuffix(a.by, policy) && len(a.by) < netrules.MaxComment {
				a.by += ", " + policy
			}
			a.add(r)
		}
	}
	out := make([]*group, 0, len(found))
	for _, key := range slices.Sorted(maps.Keys(found)) {
		a := found[key]
		slices.Sort(a.peers)
		a.peers = slices.Compact(a.peers)
		out = append(out, a)
	}
	return out
}

// peers are the ways in which a connection's other end can match.
func (b *builder) peers(d direction, a *group) (out [][]netrules.Match) {
	if a.anyone {
		return [][]netrules.Match{nil}
	}
	var sets []string
	if len(a.peers) > lookups {
		sets = append(sets, b.union(a.peers, b.p.address()))
	} else {
		for _, p := range a.peers {
			sets = append(sets, b.union([]string{p}, b.p.address()))
		}
	}
	if set := b.blocks(a.blocks); set != "" {
		sets = append(sets, set)
	}
	for _, set := range sets {
		out = append(out, []netrules.Match{netrules.FlowSourceIn(b.p.Family, d.peer, set)})
	}
	return out
}

// ports are the ways in which protocol and port can match.
func (b *builder) ports(r netpolicy.Rule) (out [][]netrules.Match) {
	if r.AnyPort {
		return [][]netrules.Match{nil}
	}
	for _, p := range r.Ports {
		m := []netrules.Match{netrules.FlowProtocol(p.Protocol)}
		if p.First != 0 {
			m = append(m, netrules.ServedPort(p.First, p.Last))
		}
		out = append(out, m)
	}
	for _, n := range r.Named {
		set := b.union([]string{n}, b.p.address(), netrules.TypeProtocol, netrules.TypePort)
		for _, proto := range []uint8{netpolicy.TCP, netpolicy.UDP, netpolicy.SCTP} { // nft reads no port back without
			out = append(out, []netrules.Match{netrules.FlowProtocol(proto), netrules.ServedAtIn(b.p.Family, set)})
		}
	}
	return out
}
