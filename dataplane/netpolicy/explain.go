package netpolicy

import (
	"fmt"
	"net/netip"
	"strings"
)

// Explain returns human-readable lines that give the reasons for the Decision.
func (d Decision) Explain(c Conn) []string {
	switch {
	case c.From == c.To:
		return []string{"a pod always reaches itself"}
	case d.None && d.Egress.Pod == "" && d.Ingress.Pod == "":
		return []string{"allowed, the cluster has no network policy"}
	case c.ToNode:
		return d.Egress.explain("egress", c.From, "no policy blocks this port of the pod's own node")
	}
	const otherwise = "no policy isolates it"
	return append(d.Egress.explain("egress", c.From, otherwise), d.Ingress.explain("ingress", c.To, otherwise)...)
}

func (v Verdict) explain(direction string, at netip.Addr, otherwise string) (lines []string) {
	if v.Pod == "" {
		return []string{fmt.Sprintf("%s of %s: not evaluated on this node; if the address is a pod on another node, run this command there too", direction, at)}
	}
	addLine := func(what string) { lines = append(lines, direction+" of "+v.Pod+": "+what) }
	for _, r := range v.Before {
		if r.Action == Pass {
			addLine("passed to the next tier by " + r.describe(direction))
		} else {
			addLine("not decided by " + r.describe(direction))
		}
	}
	switch {
	case len(v.Isolated) > 0:
		addLine("forbidden, it is isolated by NetworkPolicy " + strings.Join(v.Isolated, ", ") + ", and no rule allows this")
	case v.By == nil:
		addLine("allowed, " + otherwise)
	case v.Allowed():
		addLine("allowed by " + v.By.describe(direction))
	default:
		addLine("forbidden by " + v.By.describe(direction))
	}
	return lines
}

func (r Ruling) describe(direction string) string {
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
