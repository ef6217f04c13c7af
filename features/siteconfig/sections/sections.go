// Package sections has the parts of the site file that commands also set: the network, the security settings, the address
// pools, DNS, fencing and storage.
//
// Export and Plan read the site's state from the admin socket. Plan compares it with the file, and returns steps that call
// the routes of those commands. A plan depends only on the observed state, so a second one completes an interrupted one.
package sections

// Sections is a part of the site file. A section or key that is nil or "" is left unchanged, and an empty list or map
// removes its entries, except pools and disks. Export sets every section and key.
type Sections struct {
	// Network has the addresses and names that `controld init` sets.
	Network *Network `json:"network,omitzero"`
	// Security has the settings of `controld harden`.
	Security *Security `json:"security,omitzero"`
	// AddressPools has the pools for LoadBalancer Services by name; a pool that is not listed is kept.
	AddressPools map[string]AddressPool `json:"addressPools,omitzero"`
	// DNS has the settings of `controld dns`.
	DNS *DNS `json:"dns,omitzero"`
	// Fencing has the settings of `controld fencing`.
	Fencing *Fencing `json:"fencing,omitzero"`
	// Storage describes the Ceph cluster behind the StorageClasses replicated and shared.
	Storage *Storage `json:"storage,omitzero"`
}

// Network is the section network.
type Network struct {
	// VirtualIP is the API's address that the leader holds, or "none"; only `controld readdress` changes it later.
	VirtualIP string `json:"virtualIP,omitzero"`
	// PodCIDRs has one CIDR per IP family; later, a CIDR can only grow, and the second family can be added.
	PodCIDRs []string `json:"podCIDRs,omitzero"`
	// ServiceCIDRs has one CIDR per IP family; later, only the second family can be added.
	ServiceCIDRs []string `json:"serviceCIDRs,omitzero"`
	// NodePortRange is the range of ports for NodePort Services, such as 30000-32767, and cannot be changed later.
	NodePortRange string `json:"nodePortRange,omitzero"`
	// APINames are the extra DNS names and IP addresses of the API certificate.
	APINames []string `json:"apiNames,omitzero"`
}

// None is the value of Network.VirtualIP and Security.PodEncryption for a site without them.
const None = "none"

// Security is the section security.
type Security struct {
	// Profile is standard or cis, or legacy for a cluster of an earlier release that was never hardened.
	Profile string `json:"profile,omitzero" enum:"standard,cis,legacy"`
	// TLSMinVersion is the minimum TLS version on all ports: "1.2" or "1.3".
	TLSMinVersion string `json:"tlsMinVersion,omitzero" enum:"1.2,1.3"`
	// PodEncryption is the encryption of pod traffic between nodes: wireguard or none.
	PodEncryption string `json:"podEncryption,omitzero" enum:"wireguard,none"`
	// ServiceAccountAlgorithm signs ServiceAccount tokens, ES256 or RS256; only a CA rotation changes it later.
	ServiceAccountAlgorithm string `json:"serviceAccountAlgorithm,omitzero" enum:"ES256,RS256"`
}

// AddressPool is the spec of an AddressPool object. A key that is left out has its default.
type AddressPool struct {
	// Addresses are ranges (FIRST-LAST), CIDRs and single addresses that no machine uses.
	Addresses []string `json:"addresses"`
	// Announce has Segment (ARP and neighbour discovery, the default), BGP, or both.
	Announce []string `json:"announce,omitzero" enum:"Segment,BGP"`
	// AutoAssign, which is true by default, also serves Services that request neither this pool nor one of its addresses.
	AutoAssign *bool `json:"autoAssign,omitzero"`
	// Namespaces limits the pool to the Services of these namespaces.
	Namespaces []string `json:"namespaces,omitzero"`
	// LoadBalancerClass makes the pool serve the Services of this class, instead of those without a class.
	LoadBalancerClass string `json:"loadBalancerClass,omitzero"`
	// BGP has the options of a pool that is announced by BGP.
	BGP *PoolBGP `json:"bgp,omitzero"`
}

// PoolBGP is the key bgp of an address pool.
type PoolBGP struct {
	// Peers names the BGPPeers that get the routes; by default, all do.
	Peers []string `json:"peers,omitzero"`
	// Communities are the standard (64512:100) and large (4200000000:1:2) communities of the routes.
	Communities []string `json:"communities,omitzero"`
	// LocalPreference is sent to routers in the nodes' own AS, and is 100 by default.
	LocalPreference *uint32 `json:"localPreference,omitzero"`
}

// DNS is the section dns.
type DNS struct {
	// Upstreams are the servers for names outside the cluster, each an IP address with an optional port; with an empty list,
	// each node uses its host's name servers.
	Upstreams []string `json:"upstreams,omitzero"`
	// StubDomains has the servers of each domain or reverse zone that has its own.
	StubDomains map[string][]string `json:"stubDomains,omitzero"`
	// Hosts has the IP addresses of each static name.
	Hosts map[string][]string `json:"hosts,omitzero"`
}

// Fencing is the section fencing.
type Fencing struct {
	// Enabled makes the cluster replace the pods of a failed host automatically.
	Enabled *bool `json:"enabled,omitzero"`
	// MaxFenced is the number or percentage of nodes that may be fenced at once, initially "49%".
	MaxFenced string `json:"maxFenced,omitzero"`
	// LeaseTime is how long a disconnected node keeps running its pods, from 6s to 300s, initially 40s.
	LeaseTime string `json:"leaseTime,omitzero"`
}

// Storage is the section storage. It has at most one of its keys, and none for a site without Ceph.
type Storage struct {
	// Ceph describes a Ceph cluster that Tripod sets up on the site's hosts.
	Ceph *Ceph `json:"ceph,omitzero"`
	// ExternalCeph describes the connection to an existing Ceph cluster.
	ExternalCeph *ExternalCeph `json:"externalCeph,omitzero"`
}

// Ceph is the key storage.ceph.
type Ceph struct {
	// Monitors names the three nodes that each run a monitor, a manager and a metadata server.
	Monitors []string `json:"monitors,omitzero"`
	// Disks has the disks of each node; a new one must be empty, and one that is not listed stays in use.
	Disks map[string][]Disk `json:"disks,omitzero"`
}

// Disk is a disk of Ceph.
type Disk struct {
	// Device is the disk's path on its host, such as /dev/sdb or a link in /dev/disk/by-path.
	Device string `json:"device"`
	// Memory is what the node reserves for the daemon of a new disk: at least 1Gi, and 4Gi by default.
	Memory string `json:"memory,omitzero"`
}

// ExternalCeph is the key storage.externalCeph.
type ExternalCeph struct {
	// Monitors are IP addresses with an optional port, by default 3300.
	Monitors []string `json:"monitors"`
	// Keyring is the path of the file with the user and its key, as written by `ceph auth get`.
	Keyring string `json:"keyring"`
	// Pool is the name of the RBD pool for the class replicated.
	Pool string `json:"pool,omitzero"`
	// FileSystem is the name of the CephFS file system for the class shared.
	FileSystem string `json:"fileSystem,omitzero"`
}
