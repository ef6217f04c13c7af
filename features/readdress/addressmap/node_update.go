package addressmap

import (
	"net/netip"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// NodeRoute tells a node about an address change.
var NodeRoute = hostapi.Define[NodeUpdate, NodeReply](hostapi.Spec{
	Method: "POST", Path: "/operations/readdress", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, MaxRequestBytes: 8 << 20,
})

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
