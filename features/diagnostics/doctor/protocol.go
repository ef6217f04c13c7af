// Package doctor defines the requests that a peer sends to the hosts for `controld doctor`, and the command's report.
//
// features/diagnostics/peer/diagnosis coordinates a run, and features/diagnostics/node/nodeprobe runs the probes
// on a node. Hosts may run different releases, so fields may be added to these types, but not changed.
package doctor

import (
	"net/netip"
	"time"
)

const (
	// MaxProbedNodes is how many nodes run the active probes in one run.
	MaxProbedNodes = 50
	// MaxTargets limits each list of a ProbeRequest.
	MaxTargets = 128
	// SessionLifetime is the time after which a node ends a session that no peer has finished.
	SessionLifetime = time.Minute
)

// Options are the operator's choices for a run.
type Options struct {
	// Nodes are always among the nodes that run the active probes.
	Nodes []string `json:"nodes,omitempty"`
}

// Inspection holds the results of the checks that a daemon makes without other nodes.
type Inspection struct {
	// Started and Finished are read from the daemon's clock.
	Started  time.Time `json:"started"`
	Finished time.Time `json:"finished"`
	Results  Results   `json:"results"`
	// Announced lists the LoadBalancer addresses that a node announces on an L2 network.
	Announced []netip.Addr `json:"announced,omitempty"`
	// VIP is nil for a node.
	VIP *VIPProbe `json:"vip,omitempty"`
}

// VIPProbe is one peer's view of the virtual IP of the API.
type VIPProbe struct {
	// Address is the zero value if the cluster has no virtual IP.
	Address      netip.Addr `json:"address,omitzero"`
	ConnectError string     `json:"connectError,omitempty"`
	// Held is set if the peer announces the address, and Configured if the host's own configuration has it.
	Held       bool `json:"held,omitempty"`
	Configured bool `json:"configured,omitempty"`
	// Claimants are the MAC addresses that answered by ARP or NDP. ProbeError says why they are unknown.
	Claimants  []string `json:"claimants,omitempty"`
	ProbeError string   `json:"probeError,omitempty"`
	OwnMACs    []string `json:"ownMACs,omitempty"`
}

// Session identifies a run on a node, so that runs can overlap.
type Session struct {
	ID string `json:"id"`
}

// Endpoint is a network namespace that is attached to the pod network like a pod.
type Endpoint struct {
	Addresses []netip.Addr `json:"addresses,omitempty"`
	MTU       int          `json:"mtu,omitempty"`
	// Results explain why there are no addresses.
	Results Results `json:"results,omitempty"`
}

// ProbeRequest lists the targets of a node's probes.
type ProbeRequest struct {
	Session
	// Endpoints are the addresses of other nodes' endpoints. The node ignores those outside the pod network.
	Endpoints     []netip.Addr   `json:"endpoints,omitempty"`
	LoadBalancers []LoadBalancer `json:"loadBalancers,omitempty"`
	// Images are in the supply. The node downloads from the first, and has containerd pull one that it already has.
	Images []Image `json:"images,omitempty"`
	// Registries are the peers that have responded in this run, as HOST:PORT.
	Registries []string `json:"registries,omitempty"`
	// AllPeersServe is false if the Service `kubernetes` may have endpoints that are down.
	AllPeersServe bool `json:"allPeersServe"`
}

// LoadBalancer is one address of a Service.
type LoadBalancer struct {
	Service string     `json:"service"` // NAMESPACE/NAME
	Address netip.Addr `json:"address"`
	// Ports are the Service's TCP ports.
	Ports []uint16 `json:"ports,omitempty"`
	// L2 is set if a node should answer ARP or NDP for the address. Announcer is the node that says that it does.
	L2        bool   `json:"l2,omitempty"`
	Announcer string `json:"announcer,omitempty"`
	// Restricted is set if a network policy or a source range may block the probe on purpose.
	Restricted bool `json:"restricted,omitempty"`
}

// Image names an image in the supply by the digests of its manifest and of one small blob.
type Image struct {
	Repository string `json:"repository"`
	Manifest   string `json:"manifest"`
	Blob       string `json:"blob"`
}

// ProbeResponse holds the outcomes of a ProbeRequest.
type ProbeResponse struct {
	Results Results `json:"results"`
	// LargestPacket has the size of the largest IP packet that each probed endpoint acknowledged, or 0.
	LargestPacket map[netip.Addr]int `json:"largestPacket,omitempty"`
}

// FinishResponse lists the rules of other programs that may have dropped packets during a session.
type FinishResponse struct {
	Rules []FirewallRule `json:"rules,omitempty"`
}

// FirewallRule identifies an nftables rule that drops or rejects packets.
type FirewallRule struct {
	Chain  string `json:"chain"`  // FAMILY TABLE CHAIN, as the nft command takes it
	Handle uint64 `json:"handle"` // 0 for the chain's drop policy
	// Packets is how many packets the rule dropped during the session. It is 0 if the rule has no counter.
	Packets uint64 `json:"packets,omitempty"`
}
