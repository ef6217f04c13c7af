package netpolicy

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
)

// The protocols that rules can name, by their IP protocol numbers.
const (
	TCP  uint8 = 6
	UDP  uint8 = 17
	SCTP uint8 = 132
)

// ProtocolName is a protocol's name in lower case.
func ProtocolName(p uint8) string {
	switch p {
	case TCP:
		return "tcp"
	case UDP:
		return "udp"
	case SCTP:
		return "sctp"
	}
	return strconv.Itoa(int(p))
}

// State is what concerns the pods of one node. What its maps hold is immutable: a change puts another pointer there.
type State struct {
	// Any says whether the cluster has a policy at all. Without one there are no Pods here, and none needs a record.
	Any      bool               `json:"any"`
	Pods     map[string]*Pod    `json:"pods,omitempty"`     // by UID
	Policies map[string]*Policy `json:"policies,omitempty"` // by namespace/name; those of the cluster by name
	Sets     map[string]*Set    `json:"sets,omitempty"`     // by names that mean nothing here
}

// Pod is a pod of the node.
type Pod struct {
	Name  string       `json:"name"` // namespace/name
	Addrs []netip.Addr `json:"addrs,omitempty"`
	// Ingress and Egress are the policies that isolate the pod in a direction, sorted; without one all may pass.
	Ingress []string `json:"ingress,omitempty"`
	Egress  []string `json:"egress,omitempty"`
	// Cluster are the policies of the cluster whose subject the pod is, in the order in which they are asked.
	Cluster []string `json:"cluster,omitempty"`
}

// Guarded says whether any policy is about the pod.
func (p *Pod) Guarded() bool { return len(p.Ingress)+len(p.Egress)+len(p.Cluster) > 0 }

// Equal says whether two records say the same.
func (p *Pod) Equal(o *Pod) bool {
	return p.Name == o.Name && slices.Equal(p.Addrs, o.Addrs) && slices.Equal(p.Ingress, o.Ingress) && slices.Equal(p.Egress, o.Egress) &&
		slices.Equal(p.Cluster, o.Cluster)
}

// Tier says when a policy is asked.
type Tier string

// The tiers, in their order.
const (
	Admin      Tier = "Admin"
	Namespaced Tier = "" // NetworkPolicies
	Baseline   Tier = "Baseline"
)

// Action is what a rule does with the connections that it matches.
type Action string

// The actions. Rules of the tier Namespaced all accept.
const (
	Accept Action = ""
	Deny   Action = "Deny"
	Pass   Action = "Pass" // to the next tier
)

// Policy is the rules of one policy, in their order.
type Policy struct {
	Tier     Tier   `json:"tier,omitempty"`
	Priority int32  `json:"priority,omitempty"` // for people: Pod.Cluster has the order
	Ingress  []Rule `json:"ingress,omitempty"`
	Egress   []Rule `json:"egress,omitempty"`
}

// Rule matches connections with some peers at some ports.
type Rule struct {
	Name   string `json:"name,omitempty"`
	Action Action `json:"action,omitempty"`
	Flaw   string `json:"flaw,omitempty"` // why the rule is not what its author wrote, and what it does instead

	Anyone bool    `json:"anyone,omitempty"` // whatever the peer; else it is in one of:
	Peers  string  `json:"peers,omitempty"`  // a set of addresses
	Blocks []Block `json:"blocks,omitempty"`

	AnyPort bool    `json:"anyPort,omitempty"` // whatever the protocol and port; else it is among:
	Ports   []Ports `json:"ports,omitempty"`
	// Named are sets of addresses with the port that has a certain name there.
	Named []string `json:"named,omitempty"`
}

// Block is a range of addresses without some parts.
type Block struct {
	CIDR   netip.Prefix   `json:"cidr"`
	Except []netip.Prefix `json:"except,omitempty"`
}

// Ports are the ports from First to Last of a protocol. Without First they are all.
type Ports struct {
	Protocol uint8  `json:"protocol"`
	First    uint16 `json:"first,omitempty"`
	Last     uint16 `json:"last,omitempty"`
}

// Contains says whether an address is in the block.
func (b Block) Contains(a netip.Addr) bool {
	return b.CIDR.Contains(a) && !slices.ContainsFunc(b.Except, func(e netip.Prefix) bool { return e.Contains(a) })
}

// String is the block as a person writes it.
func (b Block) String() string {
	if len(b.Except) == 0 {
		return b.CIDR.String()
	}
	return fmt.Sprintf("%s except %v", b.CIDR, b.Except)
}
