// Package services announces the IPs of LoadBalancer Services from this node: L2Announcer by ARP and NDP, Speaker by
// BGP.
//
// Every node computes the owner of an address independently from the same API objects (choose.go): the eligible node
// with the highest hash of node and address wins. No election is needed, the addresses spread over the nodes, and an
// address moves only if its owner leaves or a node with a higher hash joins. Each node publishes its connected subnets
// and whether it can serve (reporter.go), and is skipped for addresses that it cannot serve. An address that no other
// node held is probed for conflicts before it is acquired (probe.go).
//
// The kernel removes addresses that are not renewed. A hung node therefore loses its addresses after Lifetime, before
// the control plane marks it NotReady and other nodes take over. noded may be down for less than Lifetime: it leaves
// the addresses in place on exit, and the next process adopts them. A control plane outage does not move addresses.
//
// A BGP-advertised address is on no interface, and every node that ranks as high as the owner advertises it
// (routes.go). On a node without a router, BGP costs one watch on BGPPeers and no timer.
//
// Only addresses in the allocation annotation (pool.GivenKey) are announced. Those of other load balancer
// implementations are left alone.
package services
