// Package peer is a peer's part of volumes on Ceph. docs/decisions/0050-volumes-on-ceph.md has the reasons.
//
// The store holds only how to reach Ceph (connection.go), how its disks were added (layout.go), and the changes of its hosts
// and disks (change_store.go). While it has no connection, nothing here calls Ceph.
//
//   - Every peer gives nodes access to the volumes that are attached to them (access.go), and reports Ceph's health.
//   - Upgrades, power commands, `controld whatif` and `controld readdress` ask before they affect a host (operations.go).
//   - The leader serves the provisioner (provisioning.go), completes VolumeAttachments and reports dead hosts (attacher.go).
//   - The leader gives a node's backup or restore job access to its volumes while the job runs (backup.go).
//   - The peer that receives a command to set up daemons or disks runs its preflight check, stores a Change, and follows it
//     (change_command.go). The leader advances it with the pure function in plan.go (change_runner.go), and runs the step of
//     each phase (enable.go, monitors.go, disks.go).
package peer
