// Package peer grows the networks of a running cluster: it adds a second IP family or expands the pod network, and
// restarts the peers one at a time to apply the change.
package peer
