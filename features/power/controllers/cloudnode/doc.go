// Package cloudnode does for bare metal what a cloud controller manager does for Nodes. It sets the provider ID, copies
// the zone and the rack from the Machine to labels, and deletes the Node of a host that is permanently gone.
//
// It reads Nodes, Machines, pods and PersistentVolumes, and asks the BMC before a deletion. It never replaces a provider
// ID. It deletes a Node only if the Machine has removeNodeAfter and removalBlocker finds no objection.
package cloudnode
