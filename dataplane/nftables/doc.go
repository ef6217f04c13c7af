// Package nftables implements the nftables Service proxy mode. It stores Services as elements of a few hash maps in the
// ip and ip6 tables named tripod_services. The rules that use the maps (base.go) are the same for any number of
// Services.
//
// A frontend is what a client connects to: an address, protocol and port, or a protocol and node port. Its endpoints
// occupy consecutively numbered slots in a map from (frontend, slot) to (address, port). A new connection tries random
// slots until it finds a filled one, so no rule depends on the number of endpoints. Adding or removing an endpoint
// writes one to three elements. None of them is a verdict, which would make the kernel validate the whole table.
//
// A frontend needs an extra chain, reached through a verdict map, only for session affinity, source ranges or more than
// 16 endpoints (plan.go). If several Services use the same frontend, one is chosen as its owner (frontends.go).
//
// An accept in this table does not override a drop in the iptables filter table, which Docker and ufw use. The backend
// therefore maintains two small chains there too (filter.go).
package nftables
