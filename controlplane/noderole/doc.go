// Package noderole keeps the label node-role.kubernetes.io/control-plane on the Nodes that run on a peer's host.
//
// A node chooses its own name and addresses, so neither shows where it runs. The leader instead connects to the kubelet
// port at each peer's Raft address, and takes the node's name from the serving certificate that answers there.
//
// NodeRestriction keeps nodes from changing two more labels. One records the peer's ID, which keeps the role in place while
// the host is down. The other distinguishes the role from an operator's own role label, which is never changed.
package noderole
