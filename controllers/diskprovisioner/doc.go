// Package diskprovisioner dynamically provisions local PersistentVolumes (PVs) on the hosts' disks, which noded serves
// as the CSI driver disks.tripod.dev. It takes the place of the external-provisioner and external-resizer sidecars.
//
// It reads PVCs, PVs, StorageClasses, Nodes, CSINodes and pods, and polls the nodes for their storage pools. It creates
// the pools' StorageClasses and the CSIDriver object if they are missing. It writes CSIStorageCapacity objects for the
// scheduler, PVs, the selected node of a PVC for which the scheduler selects none, and the resize and modification
// status of PVCs.
//
// A volume is created on the node that the scheduler selected. If that node is full or unreachable, the controller
// removes the selected-node annotation and the scheduler selects again.
//
// The volumes of ceph.tripod.dev follow the same rules, with Ceph in the place of a node (ceph.go).
//
// Invariants:
//   - Each provisioning attempt uses its own volume name, which is also the name of the PV.
//   - If it is unknown whether a node created a volume, a placeholder PV without a PVC is created for it before the
//     next attempt begins. So every volume that may be on a disk has a PV, through which any later leader deletes it.
//   - The volume of a PV that was ever bound is deleted only by its reclaim policy, and not while a backup needs it.
//     It then goes to the trash of its node or of Ceph, and comes back if a PV refers to it again (trash.go).
//   - A volume that is found on a node without a PV gets one, unless it is empty and its PVC has another volume
//     (orphans.go).
//   - If no user asked for a deletion, the node deletes the volume only if it was never written to, because after a
//     restore the API does not know about newer volumes.
//   - A volume that is filled from a backup set gets its PV only when its data is complete (restore.go).
//   - A node's report about a volume is trusted for that node only.
package diskprovisioner
