// Package certs renews a peer's own certificates and connects CA rotation to the rest of the peer.
package certs
