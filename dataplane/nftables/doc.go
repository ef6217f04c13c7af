// Package nftables is the dataplane backend that keeps Services as elements of a few hash maps, in the tables
// tripod_services of the families ip and ip6. The rules over them (base.go) are the same for any number of Services.
//
// A front is what a client connects to: address, protocol and port, or protocol and node port. Its endpoints are in
// numbered slots of one map, front . slot : address . port, without gaps. A connection draws slots until it hits one that
// is filled, so no rule knows how many there are: an endpoint that comes or goes is one to three elements, none of them a
// verdict, for which the kernel would validate the table.
//
// Only session affinity, source ranges and more than 16 endpoints need a chain, reached by a verdict map (plan.go).
// Where Services claim the same front, one has it (fronts.go).
//
// An accept in this table does not overrule a drop in iptables' filter table, where Docker and ufw have theirs: two small
// chains are kept there too (filter.go).
package nftables
