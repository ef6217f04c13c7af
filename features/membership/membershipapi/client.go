// Package membershipapi has the routes and types of the commands for join tokens and for removing a peer.
package membershipapi

import "github.com/tripod-cluster/tripod/internal/hostapi"

// Client calls the routes on a peer's admin socket.
type Client struct{ admin hostapi.Target }

// NewClient returns a client that sends its requests to admin.
func NewClient(admin hostapi.Target) Client { return Client{admin} }
