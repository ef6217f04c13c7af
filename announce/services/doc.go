// Package services draws the traffic of Services of type LoadBalancer to this node: a Keeper has addresses and tells the
// segment, a Speaker tells routers.
//
// Every node finds out by itself which one has an address (choose.go), from what all of them see: of the nodes that may
// have it, the one with the highest hash of node and address. So there is no vote, each node has its share, and an
// address moves only if its node does not stay, or one comes that has a higher hash. Each node publishes which networks it
// has a link to and whether it can serve (reporter.go), and is passed over for the addresses that it cannot. An address
// that no other node had is probed before it is taken (probe.go).
//
// The kernel ends what nobody renews: a node that hangs loses its addresses after Lifetime, before the control plane has
// given the node up and others have taken them. noded itself may be away for less than that: it leaves them when it
// ends, and the next one finds them. While the control plane is away, everything stays.
//
// A routed address is on no interface, and all nodes that are as fit as the chosen one announce it (routes.go). A node
// without a router has one watch for all that, on BGPPeers, and no timer.
//
// Only what the control plane gave is announced (pool.GivenKey); others' load balancers see to theirs.
package services
