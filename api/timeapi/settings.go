// Package timeapi has the time settings that a peer sends to the hosts.
package timeapi

import (
	"net/netip"
)

// Settings describe the cluster's time service to a host.
type Settings struct {
	// Peers are the addresses of the time servers, without this host's own.
	Peers []netip.Addr `json:"peers"`
	// CAs are the DER certificates that verify the time servers.
	CAs [][]byte `json:"cas"`
	// Server is set only for a peer's own host.
	Server *ServerKeyPair `json:"server,omitempty"`
	// Clients are the networks that a peer serves.
	Clients []netip.Prefix `json:"clients,omitempty"`
}

// ServerKeyPair is a peer's DER certificate and PKCS #8 key for NTS. It authenticates nothing but time.
type ServerKeyPair struct {
	Certificate []byte `json:"certificate"`
	Key         []byte `json:"key"`
}
