// Package peer runs a peer's part of application delivery: every peer publishes its manifest directory, and the
// leader applies the manifests.
package peer
