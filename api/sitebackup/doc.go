// Package sitebackup defines what the peers, the nodes and the command line share about backup sets. A set consists of
// a cluster snapshot, the data of the volumes, the supply and the hosts' configuration files.
//
// Invariants:
//   - A set exists only once its manifest is stored. The manifest is written last and deleted first.
//   - Only the leader of the cluster that the Marker names changes a destination.
//   - A node reaches only the repositories of its running jobs, and deletes nothing but locks.
//   - A restored volume gets its PV only when its data is complete.
package sitebackup
