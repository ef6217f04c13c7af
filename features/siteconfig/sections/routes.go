package sections

import "github.com/tripod-cluster/tripod/internal/hostapi"

// The routes on the admin socket for what no other command reads or sets.
var (
	// FactsRoute answers when this peer's replica has all earlier writes.
	FactsRoute = hostapi.Define[hostapi.None, Facts](hostapi.Spec{
		Method: "GET", Path: "/v1/site/facts", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
	})
	// PoolsRoute returns the AddressPools by name.
	PoolsRoute = hostapi.Define[hostapi.None, map[string]PoolState](hostapi.Spec{
		Method: "GET", Path: "/v1/site/address-pools", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
	})
	// SetPoolRoute creates or changes an AddressPool.
	SetPoolRoute = hostapi.Define[PoolChange, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/site/address-pools", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Changed an address pool", DryRun: true, MaxRequestBytes: 1 << 20,
	})
	// DeferRoute replaces the work that waits for hosts.
	DeferRoute = hostapi.Define[Deferred, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/site/deferred", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Changed the work that waits for hosts", DryRun: true, MaxRequestBytes: 1 << 20,
	})
	// CheckDirectoryRoute says whether a peer can write to a directory. Any other peer forwards it to that one.
	CheckDirectoryRoute = hostapi.Define[Directory, DirectoryCheck](hostapi.Spec{
		Method: "GET", Path: "/tripod/v1/site/check-directory", Listener: hostapi.AdminSocket | hostapi.PeerAPI, Caller: hostapi.Peers,
		Store: hostapi.NeedsQuorum,
	})
)

// Directory is a path on the peer with the name Peer.
type Directory struct {
	Peer string `query:"peer"`
	Path string `query:"path"`
}

// DirectoryCheck has the cause and the next step if the directory cannot be used.
type DirectoryCheck struct {
	Problem string `json:"problem,omitempty"`
}

// Facts is the part of a site's state that the routes of the other commands lack, or have only at a high cost.
type Facts struct {
	VirtualIP      string   `json:"virtualIP,omitempty"`
	NodePortRange  string   `json:"nodePortRange"`
	APINames       []string `json:"apiNames,omitempty"`
	TokenAlgorithm string   `json:"tokenAlgorithm"`
	// Nodes says for each node whether it is Ready.
	Nodes    map[string]bool `json:"nodes,omitempty"`
	Deferred Deferred        `json:"deferred,omitzero"`
}

// PoolState is an AddressPool object.
type PoolState struct {
	Spec AddressPool `json:"spec"`
	// InUse means that a Service has an address from the pool.
	InUse bool `json:"inUse,omitempty"`
}

// PoolChange is the whole spec of a pool.
type PoolChange struct {
	Name string      `json:"name"`
	Spec AddressPool `json:"spec"`
}
