// Package securityapi has the routes and types of the commands for certificates, encryption keys, hardening and audits.
package securityapi

import "github.com/tripod-cluster/tripod/internal/hostapi"

// Client calls the routes on a peer's admin socket.
type Client struct{ admin hostapi.Target }

// NewClient returns a client that sends its requests to admin.
func NewClient(admin hostapi.Target) Client { return Client{admin} }
