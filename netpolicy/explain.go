package netpolicy

import (
	"fmt"
	"net/netip"
	"strings"
)

// Explain says in lines for a person how the Decision on a connection came about.
func (d Decision) Explain(c Conn) []string {
	switch {
	case c.From == c.To:
		return []string{"a pod always reaches itself"}
	case d.None && d.Egress.Pod == "" && d.Ingress.Pod == "":
		return []string{"allowed, the cluster has no network policy"}
	case c.ToNode:
		return d.Egress.explain("egress", c.From, "no policy keeps it from this port of its own node")
	}
	const otherwise = "no policy isolates it"
	return append(d.Egress.explain("egress", c.From, otherwise), d.Ingress.explain("ingress", c.To, otherwise)...)
}

func (v Verdict) explain(direction string, at netip.Addr, otherwise string) (lines []string) {
	if v.Pod == "" {
		return []string{fmt.Sprintf("%s of %s: not this node's to say; if it is another node's pod, ask there too", direction, at)}
	}
	say := func(what string) { lines = append(lines, direction+" of "+v.Pod+": "+what) }
	for _, r := range v.Before {
		if r.Action == Pass {
			say("passed to the next tier by " + r.spell(direction))
		} else {
			say("not decided by " + r.spell(direction))
		}
	}
	switch {
	case len(v.Isolated) > 0:
		say("forbidden, it is isolated by NetworkPolicy " + strings.Join(v.Isolated, ", ") + ", and no rule allows this")
	case v.By == nil:
		say("allowed, " + otherwise)
	case v.Allowed():
		say("allowed by " + v.By.spell(direction))
	default:
		say("forbidden by " + v.By.spell(direction))
	}
	return lines
}

func (r Ruling) spell(direction string) string {
	s := "NetworkPolicy " + r.Policy
	if r.Tier != Namespaced {
		s = fmt.Sprintf("ClusterNetworkPolicy %s (tier %s, priority %d)", r.Policy, r.Tier, r.Priority)
	}
	s += fmt.Sprintf(", %s rule %d", direction, r.Number)
	if r.Name != "" {
		s += fmt.Sprintf(" %q", r.Name)
	}
	if r.Flaw != "" {
		s += ", which " + r.Flaw
	}
	return s
}
