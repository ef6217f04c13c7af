// Package loadbalancer gives Services of type LoadBalancer their addresses, from the cluster's AddressPools. The nodes
// announce them (announce/services).
//
// Reads Services, EndpointSlices, AddressPools, BGPPeers and Nodes. Writes status.loadBalancer of the Services that it
// serves, with the condition that records how they share an address, the
// annotation that says which addresses are its own and the finalizer of load balancers, in one request; the status of
// AddressPools; the CustomResourceDefinitions of these and of BGPPeers,
// and the pool that the configuration has.
//
// Invariants: two Services have one address only if both say so and their ports differ. A Service keeps its address as
// long as it does not ask for another, whatever becomes of the pools and whoever leads; an edit of one Service
// never moves another. An address that someone else's
// load balancer wrote is left alone, and so is a Service of a class that no pool has. Without pools nothing is written
// to any Service.
//
// All Services are planned together by one worker, since each one's address is no other's. What was written and is not
// in the caches yet counts as written; so does what may have been written.
package loadbalancer
