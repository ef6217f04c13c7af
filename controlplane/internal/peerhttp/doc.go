// Package peerhttp has the HTTP code that a peer's components share: JSON responses, request identities, addresses,
// and the client for requests to other peers.
package peerhttp
