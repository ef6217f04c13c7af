package network

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
)

// findPodDropRule returns the handle of a rule that drops the pods' traffic for no other reason than its address or bridge.
// It finds none after a rule that may let new connections of pods pass, because the drop is then part of a policy.
func findPodDropRule(rules []*nftables.Rule, pods netip.Prefix) (handle uint64, found bool) {
	for _, r := range rules {
		switch forPods := matchesPodTraffic(r, pods); {
		case forPods && dropsWithOnlyOneMatch(r):
			return r.Handle, true
		case (forPods || !isForOtherTraffic(r, pods) || comparesPacket(r)) && mayLetPass(r):
			return 0, false
		}
	}
	return 0, false
}

func dropsWithOnlyOneMatch(r *nftables.Rule) bool {
	matches := 0
	for _, e := range r.Exprs {
		switch e := e.(type) {
		case *expr.Counter, *expr.Log, *expr.Payload, *expr.Bitwise:
		case *expr.Meta:
			if e.Key == expr.MetaKeyNFPROTO { // An inet table compares the family before an address.
				matches--
			}
		case *expr.Cmp:
			if e.Op != expr.CmpOpEq {
				return false
			}
			matches++
		case *expr.Reject:
			return matches == 1
		case *expr.Verdict:
			return matches == 1 && e.Kind == expr.VerdictDrop
		default:
			return false
		}
	}
	return false
}

// comparesPacket reports whether a rule selects by address or port, and so may be an exception for some pods.
func comparesPacket(r *nftables.Rule) bool {
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool { _, ok := e.(*expr.Payload); return ok })
}

func mayLetPass(r *nftables.Rule) bool {
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
		switch e := e.(type) {
		case *expr.Verdict:
			return e.Kind != expr.VerdictDrop
		case *expr.Lookup:
			return e.IsDestRegSet // a verdict map
		}
		return false
	})
}

func podDropRuleAdvice(chain *nftables.Chain, handle uint64, pods netip.Prefix) string {
	family := map[nftables.TableFamily]string{
		nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet",
	}[chain.Table.Family]
	return fmt.Sprintf("a rule in the nftables chain %[1]s drops the traffic of the pods in %[2]s: run `nft delete rule %[1]s handle %[3]d`, "+
		"and remove the rule from the table's file, such as /etc/nftables.conf", family+" "+chain.Table.Name+" "+chain.Name, pods, handle)
}
