// Package node keeps the logs of a node's ended containers, and searches them together with the living ones.
//
// The files are renamed out of /var/log/pods, and otherwise stay as the runtime wrote them:
//
//	age.json                                    the archive's clock, which counts only the time that noded runs
//	NAMESPACE_POD_UID/identity.json             what a peer said about the pod while it existed
//	NAMESPACE_POD_UID/CONTAINER.N.ID/exit.json  how run N of the container ended, and when it was archived
//	NAMESPACE_POD_UID/CONTAINER.N.ID/TIME, last its rotated files, and its last one
//
// No search finds a pod without an identity. The answer says that it lacks one, unless the pod is older than the namespace.
package node
