package nftables

import (
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// The chains in iptables' filter table.
const (
	forwardChain = "KUBE-NFT-FORWARD"
	healthChain  = "KUBE-NFT-HEALTH"
)

var accept = netrules.Action{Verb: netrules.Accept}

// baseFilterRules returns rules that accept the same traffic as iptables mode, for hosts whose filter policy is DROP.
func baseFilterRules(mark uint32) netrules.Base {
	jumpEntry := func(from, comment, to string) netrules.Entry {
		return netrules.Entry{Table: "filter", Chain: from, Rule: netrules.Rule{Comment: comment, Do: netrules.Action{Verb: netrules.Jump, Chain: to}}}
	}
	return netrules.Base{
		Chains: []netrules.Chain{{Table: "filter", Name: forwardChain, Rules: []netrules.Rule{
			// Replies that conntrack does not recognise would leave untranslated and reset the client's connection.
			{CTState: netrules.Invalid, Do: netrules.Action{Verb: netrules.Drop}},
			{Mark: &netrules.MarkMatch{Value: mark, Mask: mark}, Do: accept},
			{CTState: netrules.Related | netrules.Established, Do: accept}}}},
		Shared: []netrules.Chain{{Table: "filter", Name: healthChain}},
		Jumps: []netrules.Entry{
			jumpEntry("FORWARD", "services of nft table "+Table, forwardChain),
			jumpEntry("INPUT", "health check node ports", healthChain)},
	}
}

// healthCheckPortRules opens a service's health check node port.
func healthCheckPortRules(s *dataplane.Service) *netrules.Plan {
	return &netrules.Plan{Shared: []netrules.Entry{{Table: "filter", Chain: healthChain,
		Rule: netrules.Rule{Proto: uint8(dataplane.TCP), DPort: s.HealthCheckNodePort, Comment: s.String(), Do: accept}}}}
}
