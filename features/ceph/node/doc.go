// Package node is a node's CSI driver for volumes on Ceph. Package daemons sets up Ceph's own daemons.
//
// A node has no lasting key. For each mount it chooses an attachment ID, records it in /run, and gets a key for that one
// volume from a peer. It follows the protocol in package features/ceph, and releases every attachment that has no record, so
// a reboot or a reinstallation needs no further step.
package node
