// Package bgp is an advertise-only BGP-4 speaker (RFC 4271) for host routes.
//
// A Session only dials out and never listens. It discards the routes that the router sends without parsing them, so
// there is no routing table, and nothing runs without a Session. Messages are encoded by osrg/gobgp.
//
// It supports IPv4 and IPv6 routes over either transport (RFC 4760), four-byte AS numbers (RFC 6793), communities (RFC
// 1997, RFC 8092), route refresh (RFC 2918) and TCP MD5 (RFC 2385). With graceful restart (RFC 4724), the router keeps
// the routes if the connection is closed, as when the process exits. It drops them if the hold timer expires, as when
// the host dies.
//
// session.go has the reconnect loop, connection.go the state machine of one connection, messages.go the messages, and
// dial.go the socket options.
package bgp
