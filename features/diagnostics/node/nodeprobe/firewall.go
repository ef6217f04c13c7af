package nodeprobe

import (
	"cmp"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
)

const (
	maxForeignChains  = 500
	maxSuspectedRules = 3
)

var familyNames = map[nftables.TableFamily]string{
	nftables.TableFamilyINet: "inet", nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6",
	nftables.TableFamilyARP: "arp", nftables.TableFamilyBridge: "bridge", nftables.TableFamilyNetdev: "netdev",
}

// dropCounters maps the rules of other programs that drop or reject packets to their counters, or to nil if they have none.
type dropCounters map[doctor.FirewallRule]*expr.Counter

// readDropCounters also sees the rules of iptables, unless its legacy variant is in use. The rules only help to explain
// a failed probe, so an error does not fail the run.
func (p *Prober) readDropCounters() dropCounters {
	conn, err := nftables.New(nftables.AsLasting())
	var chains []*nftables.Chain
	if err == nil {
		defer func() { _ = conn.CloseLasting() }()
		chains, err = conn.ListChains()
	}
	if err != nil {
		p.cfg.Log.Warn("cannot list the firewall rules for a doctor probe", "err", err)
		return nil
	}
	chains = slices.DeleteFunc(chains, func(chain *nftables.Chain) bool {
		return strings.HasPrefix(chain.Table.Name, "tripod") || isOwnChain(chain.Name)
	})
	counters := dropCounters{}
	for _, chain := range chains[:min(len(chains), maxForeignChains)] {
		name := familyNames[chain.Table.Family] + " " + chain.Table.Name + " " + chain.Name
		if chain.Policy != nil && *chain.Policy == nftables.ChainPolicyDrop && chain.Name != "INPUT" && chain.Name != "FORWARD" {
			counters[doctor.FirewallRule{Chain: name}] = nil // In those two chains of iptables, noded accepts the pods' traffic.
		}
		rules, _ := conn.GetRules(chain.Table, chain) // The chain may have been deleted in the meantime.
		for _, rule := range rules {
			if drops, counter := inspectRule(rule); drops {
				counters[doctor.FirewallRule{Chain: name, Handle: rule.Handle}] = counter
			}
		}
	}
	return counters
}

// isOwnChain reports whether noded writes a chain in one of the tables of iptables.
func isOwnChain(name string) bool {
	return strings.HasPrefix(name, "TRIPOD-") || strings.HasPrefix(name, "KUBE-")
}

func inspectRule(rule *nftables.Rule) (drops bool, counter *expr.Counter) {
	for _, expression := range rule.Exprs {
		switch e := expression.(type) {
		case *expr.Counter:
			counter = e
		case *expr.Verdict:
			drops = e.Kind == expr.VerdictDrop
		case *expr.Reject:
			drops = true
		case *expr.Target:
			drops = e.Name == "REJECT"
		}
	}
	return drops, counter
}

// suspectedRules returns the rules whose counters rose the most, then drop policies, and then the newest rules without a counter.
func suspectedRules(before, after dropCounters) (rules []doctor.FirewallRule) {
	for rule, counter := range after {
		if counter != nil {
			if before[rule] == nil || counter.Packets <= before[rule].Packets {
				continue
			}
			rule.Packets = counter.Packets - before[rule].Packets
		}
		rules = append(rules, rule)
	}
	slices.SortFunc(rules, func(a, b doctor.FirewallRule) int {
		return cmp.Or(cmp.Compare(b.Packets, a.Packets), cmp.Compare(min(a.Handle, 1), min(b.Handle, 1)), cmp.Compare(b.Handle, a.Handle), cmp.Compare(a.Chain, b.Chain))
	})
	return rules[:min(len(rules), maxSuspectedRules)]
}
