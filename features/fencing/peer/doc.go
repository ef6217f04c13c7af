// Package peer is the control plane's side of the protocol in api/fencing.
//
// Every peer runs a [Manager]. It grants and renews leases, chooses their witnesses, and measures the time since each
// renewal, so that a new leader does not have to start that wait again. The leader also runs [Manager.Lead], which proves
// that a silent node's lease has expired, marks the Node and deletes its fenced pods.
//
// Safety does not depend on there being one leader. Every write of a record is conditional on the version that was read,
// and a pod is deleted only by UID, after a committed record has listed it.
package peer
