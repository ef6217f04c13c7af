// Package loadbalancer allocates IP addresses to Services of type LoadBalancer from the cluster's AddressPools. The
// nodes announce the addresses (dataplane/announce/services).
//
// It reads Services, EndpointSlices, AddressPools, BGPPeers and Nodes. For each Service that it manages, one request
// writes status.loadBalancer, the condition that records how the Service shares an address, the annotation that lists
// the assigned addresses, and the finalizers. It also writes the status of AddressPools, and the AddressPool and
// BGPPeer CRDs.
//
// Invariants:
//   - Two Services share an address only if both opt in and their ports differ.
//   - A Service keeps its address until it requests another, regardless of pool and leader changes. Editing one
//     Service never moves another.
//   - Addresses assigned by another load balancer, and Services of a class that no pool serves, are left alone.
//   - If there are no pools, no Service is written.
//
// One worker plans all Services together, because they compete for addresses. Writes that the cache does not show yet,
// and writes with an unknown outcome, count as applied.
package loadbalancer
