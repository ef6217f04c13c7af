// Package cephapi has the names, routes and messages that controld, noded and the command line share for volumes on Ceph.
package cephapi

import (
	"fmt"
	"strings"
)

const (
	// Driver is the name of the CSI driver, and the provisioner of its StorageClasses.
	Driver = "ceph.tripod.dev"
	// ClientLabel is "true" on the nodes that have Ceph's client. Every PV selects it.
	ClientLabel = Driver + "/client"
)

// The pools of the driver, which are also the names of its StorageClasses. A volume's handle is POOL/NAME.
const (
	Replicated = "replicated" // RBD
	Shared     = "shared"     // CephFS
)

// MonitorPort is the port of a monitor for Ceph's protocol version 2.
const MonitorPort = 3300

// The other daemons take the first free ports of this range.
const (
	FirstDaemonPort = 6800
	LastDaemonPort  = 7568
)

// The numbers of VolumeSnapshots that a volume may have. The kernel can map an image with at most 510 snapshots, and CephFS
// allows 100. The rest is for backups and clones.
const (
	MaxReplicatedSnapshots = 450
	MaxSharedSnapshots     = 90
)

// The memory that a node reserves for Ceph's daemons, in bytes.
const (
	// MonitorMemory covers a monitor, a manager and a metadata server.
	MonitorMemory     = 3 << 30
	DefaultDiskMemory = 4 << 30
	MinDiskMemory     = 1 << 30
	// AdvisedDiskMemory leaves an OSD the target of 2 GiB, below which Ceph's hardware recommendations expect it to be slow.
	AdvisedDiskMemory = 2560 << 20
)

// ParseHandle splits the handle of a volume or snapshot.
func ParseHandle(handle string) (pool, name string, err error) {
	if pool, name, _ = strings.Cut(handle, "/"); pool != Replicated && pool != Shared || name == "" {
		return "", "", fmt.Errorf("invalid handle %q for %s: it must have the form %s/NAME or %s/NAME", handle, Driver, Replicated, Shared)
	}
	return pool, name, nil
}

// HostOf returns the name by which Ceph knows a node's host.
func HostOf(node string) string {
	host, _, _ := strings.Cut(node, ".")
	return host
}
