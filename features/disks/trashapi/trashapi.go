// Package trashapi has the routes with which the commands reach the deleted volumes on all nodes and on Ceph.
package trashapi

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

var (
	// ListRoute asks every node, and Ceph.
	ListRoute = hostapi.Define[Query, Listing](hostapi.Spec{
		Method: "GET", Path: "/v1/volumes/trash", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore, MaxResponseBytes: 256 << 20,
	})
	// UndeleteRoute takes a volume out of the trash, and returns its new PV. It can be repeated.
	UndeleteRoute = hostapi.Define[UndeleteRequest, *corev1.PersistentVolume](hostapi.Spec{
		Method: "POST", Path: "/v1/volumes/undelete", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Took a volume out of the trash", Timeout: time.Minute, MaxRequestBytes: 1 << 20,
	})
	// EraseRoute deletes a volume in the trash permanently.
	EraseRoute = hostapi.Define[Volume, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/volumes/erase", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Erased a volume in the trash", Timeout: time.Minute, MaxRequestBytes: 1 << 20,
	})
)

// Query selects the volumes whose PVCs were in one namespace. An empty name selects all.
type Query struct {
	Namespace string `query:"namespace"`
}

// Volume is a volume in the trash.
type Volume struct {
	// Location is the name of a node, or disks.CephLocation.
	Location string `json:"location"`
	disks.TrashedVolume
}

// ID is unique, even if a cloned disk has put a volume on two nodes.
func (v Volume) ID() string { return v.Location + "/" + v.Handle }

// Name is the short form of ID that the commands show.
func (v Volume) Name() string { return disks.NameOf(v.Handle) }

// Listing is the output of `controld volume trash`.
type Listing struct {
	// Volumes has the oldest first.
	Volumes []Volume `json:"volumes"`
	// Unread has the reason for each location whose trash may have further volumes.
	Unread map[string]string `json:"unread,omitempty"`
	// Nodes names the nodes that were asked.
	Nodes []string `json:"nodes"`
}

// UndeleteRequest names the PVC for which a volume's new PV is reserved.
type UndeleteRequest struct {
	Volume    Volume `json:"volume"`
	Namespace string `json:"namespace"`
	Claim     string `json:"claim"`
}
