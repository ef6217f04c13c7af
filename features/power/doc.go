// Package power switches the hosts that Machines describe. Hosts reaches them and has the safety checks, and Reconciler
// carries out the request in a Machine's status.
//
// A requested power-off is sent at most once, and only if all of these hold immediately before:
//
//   - The request was made recently, in this cluster, for this Machine and for the current boot of the host.
//   - The BMC's system UUID is that of the Node and of no other Node. With Wake-on-LAN, noded checks the MAC address.
//   - The node has no workloads, unless the request ignores them.
//   - The host is not a peer, or the operator made the request and the other peers keep a quorum.
//
// A power-off of the whole site stores no requests, because it must work without a quorum. It uses Target.
package power
