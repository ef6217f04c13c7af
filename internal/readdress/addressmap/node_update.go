package addressmap

import "net/netip"

// NodePath is the route of the kubelet API to which the leader posts a NodeUpdate.
const NodePath = "/operations/readdress"

// NodeUpdate tells a node about the cluster's address changes. It may be sent any number of times.
type NodeUpdate struct {
	// Peers are the current addresses of the API servers.
	Peers []netip.AddrPort `json:"peers"`
	// Mappings are the changes that have taken effect, oldest first.
	Mappings []Mapping `json:"mappings"`
}

// NodeReply is the response to a NodeUpdate.
type NodeReply struct {
	// Address is the primary node IP that noded is running with.
	Address string `json:"address"`
	// Restarting is set if noded is about to restart with new addresses.
	Restarting bool `json:"restarting,omitempty"`
}
