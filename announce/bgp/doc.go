// Package bgp tells a router by BGP-4 (RFC 4271) which addresses are reached through this host.
//
// A Session connects and never listens, announces and never learns: what the router sends of routes is skipped unread.
// So there is no routing table, and nothing runs where there is no Session. Messages are osrg/gobgp's.
//
// It speaks of IPv4 and IPv6 over either (RFC 4760), with AS numbers of four bytes (RFC 6793), communities (RFC 1997,
// RFC 8092), route refresh (RFC 2918) and TCP MD5 (RFC 2385). By graceful restart (RFC 4724) the router keeps the routes
// when the connection is closed, as the kernel does for a process that ends, and not when the hold time runs out, as it
// does for a host that dies.
//
// session.go connects again and again; exchange.go is one connection; messages.go is what is said; dial.go the socket.
package bgp
