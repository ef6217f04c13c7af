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

// State is the policy state for the pods of one node. The map values are immutable: a change replaces the pointer.
type State struct {
	// Any is true if the cluster has at least one policy. Otherwise Pods is empty, and pods start without an entry.
	Any      bool               `json:"any"`
	Pods     map[string]*Pod    `json:"pods,omitempty"`     // by UID
	Policies map[string]*Policy `json:"policies,omitempty"` // by namespace/name; ClusterNetworkPolicies by name
	Sets     map[string]*Set    `json:"sets,omitempty"`     // by opaque name
}

// Pod is a pod of the node.
type Pod struct {
	Name  string       `json:"name"` // namespace/name
	Addrs []netip.Addr `json:"addrs,omitempty"`
	// Ingress and Egress are the sorted names of the policies that isolate the pod in that direction. If empty, the pod
	// is not isolated.
	Ingress []string `json:"ingress,omitempty"`
	Egress  []string `json:"egress,omitempty"`
	// Cluster lists the ClusterNetworkPolicies that select the pod, in evaluation order.
	Cluster []string `json:"cluster,omitempty"`
}

// Guarded reports whether any policy selects the pod.
func (p *Pod) Guarded() bool { return len(p.Ingress)+len(p.Egress)+len(p.Cluster) > 0 }

// Equal reports whether all fields are equal.
func (p *Pod) Equal(o *Pod) bool {
	return p.Name == o.Name && slices.Equal(p.Addrs, o.Addrs) && slices.Equal(p.Ingress, o.Ingress) && slices.Equal(p.Egress, o.Egress) &&
		slices.Equal(p.Cluster, o.Cluster)
}

// Tier is the stage in which a policy is evaluated.
type Tier string

// The tiers, in evaluation order.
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
	Pass   Action = "Pass" // skips to the next tier
)

// Policy holds the rules of one policy, in evaluation order.
type Policy struct {
	Tier     Tier   `json:"tier,omitempty"`
	Priority int32  `json:"priority,omitempty"` // for display only; Pod.Cluster defines the order
	Ingress  []Rule `json:"ingress,omitempty"`
	Egress   []Rule `json:"egress,omitempty"`
}

// Rule matches connections by peer and port.
type Rule struct {
	Name   string `json:"name,omitempty"`
	Action Action `json:"action,omitempty"`
	Flaw   string `json:"flaw,omitempty"` // why the rule cannot be enforced as written, and what it does instead

	Anyone bool    `json:"anyone,omitempty"` // matches every peer; otherwise Peers or Blocks must match
	Peers  string  `json:"peers,omitempty"`  // name of an address set
	Blocks []Block `json:"blocks,omitempty"`

	AnyPort bool    `json:"anyPort,omitempty"` // matches every protocol and port; otherwise Ports or Named must match
	Ports   []Ports `json:"ports,omitempty"`
	// Named lists the sets that resolve named ports. Their members have an address, a protocol and a port.
	Named []string `json:"named,omitempty"`
}

// Block is a CIDR with exceptions, like an ipBlock.
type Block struct {
	CIDR   netip.Prefix   `json:"cidr"`
	Except []netip.Prefix `json:"except,omitempty"`
}

// Ports is an inclusive port range of a protocol. If First is 0, it matches all ports.
type Ports struct {
	Protocol uint8  `json:"protocol"`
	First    uint16 `json:"first,omitempty"`
	Last     uint16 `json:"last,omitempty"`
}

// Contains says whether an address is in the block.
func (b Block) Contains(a netip.Addr) bool {
	return b.CIDR.Contains(a) && !slices.ContainsFunc(b.Except, func(e netip.Prefix) bool { return e.Contains(a) })
}

// String formats the block for display.
func (b Block) String() string {
	if len(b.Except) == 0 {
		return b.CIDR.String()
	}
	return fmt.Sprintf("%s except %v", b.CIDR, b.Except)
}
