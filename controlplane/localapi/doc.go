// Package localapi gives a peer's components access to its Kubernetes API server, which is created after they have
// started.
package localapi
