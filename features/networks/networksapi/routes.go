package networksapi

import (
	"context"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket.
var (
	DefaultAddressPoolRoute = hostapi.Define[[]string, bool](hostapi.Spec{
		Method: "POST", Path: "/v1/default-address-pool", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Set up the default address pool", MaxRequestBytes: 64 << 10,
	})
	NetworksRoute = hostapi.Define[hostapi.None, NetworksStatus](hostapi.Spec{
		Method: "GET", Path: "/v1/networks", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	AddFamilyRoute = hostapi.Define[FamilyRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/networks", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Added an IP family", DryRun: true,
	})
	ExpandPodNetworkRoute = hostapi.Define[ExpandRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/networks/expand", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Expanded the pod network", DryRun: true,
	})
)

// NetworksStatus is what `controld networks -o json` prints.
type NetworksStatus struct {
	Networks networks.Networks `json:"networks"`
	// Waiting lists the peers that do not serve these CIDRs yet, as "peer NAME", and the nodes that lack a pod CIDR, as
	// "node NAME".
	Waiting []string       `json:"waiting,omitempty"`
	Nodes   []NodeNetworks `json:"nodes"`
}

// NodeNetworks holds a node's addresses and its pod CIDRs (Blocks).
type NodeNetworks struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
	Blocks    []string `json:"blocks"`
}

// FamilyRequest requests a second IP family. Omitted CIDRs get the defaults.
type FamilyRequest struct {
	Family networks.Family   `json:"family"`
	Ranges networks.Networks `json:"ranges"`
}

// Networks returns the cluster's CIDRs and the hosts that have not applied them yet.
func (c Client) Networks(ctx context.Context) (s NetworksStatus, err error) {
	return hostapi.Call(ctx, c.admin, NetworksRoute, hostapi.None{})
}

// AddFamily adds a second IP family to the cluster. Peers and nodes then apply it automatically.
func (c Client) AddFamily(ctx context.Context, r FamilyRequest) error {
	return hostapi.Do(ctx, c.admin, AddFamilyRoute, r)
}

// ExpandRequest requests larger pod networks. An omitted IP family keeps its network.
type ExpandRequest struct {
	Pods networks.Ranges `json:"pods"`
}

// ExpandPodNetwork replaces pod networks with larger ones that contain them. Peers and nodes then apply them automatically.
func (c Client) ExpandPodNetwork(ctx context.Context, r ExpandRequest) error {
	return hostapi.Do(ctx, c.admin, ExpandPodNetworkRoute, r)
}

// EnsureDefaultAddressPool creates the AddressPool "default" unless it exists. It fails if the pool has other addresses.
func (c Client) EnsureDefaultAddressPool(ctx context.Context, addresses []string) (changed bool, err error) {
	return hostapi.Call(ctx, c.admin, DefaultAddressPoolRoute, addresses)
}
