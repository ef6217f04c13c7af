// Package standby keeps a node's cluster DNS and protected nftables tables working while noded does not run.
//
// Run is the process of noded-standby.service. It holds copies of three sockets that noded has opened: the two of cluster
// DNS, and the one that owns the tables (netrules.Owner). It needs no privileges, and cannot change the tables. Each
// process also keeps the sockets in its unit's descriptor store, so they close only when both units have stopped.
//
// Link is noded's side. It takes the sockets back at the start, and sends the changes of the DNS records every second.
// The standby reads from the DNS sockets only while noded does not: when the connection has closed, noded has said that
// it is stopping, or it has been silent for three seconds. If that lasts, the standby watches the Services itself, with
// the node's certificate. Queries wait in the sockets during a handover.
//
// The kernel deletes protected tables with their socket, so the unit that stops last releases them: noded in Link.Close,
// and the standby in Stop. The rules then stay, but a firewall reload can flush them.
//
// The two processes can be of different releases during an upgrade, so the messages in protocol.go may only gain fields.
package standby
