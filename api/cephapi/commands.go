package cephapi

import (
	"net/netip"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes of `controld storage`. A change answers with a sequence of Progress values.
var (
	StatusRoute     = hostapi.Define[hostapi.None, Status](hostapi.Spec{Method: "GET", Path: "/v1/storage", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing})
	LayoutRoute     = hostapi.Define[hostapi.None, Layout](hostapi.Spec{Method: "GET", Path: "/v1/storage/layout", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore})
	ConnectRoute    = commandRoute[ConnectRequest]("connect", "Connected to a Ceph cluster")
	DisconnectRoute = commandRoute[hostapi.None]("disconnect", "Disconnected from the Ceph cluster")
	EnableRoute     = commandRoute[EnableRequest]("enable", "Began to set up Ceph's monitors")
	AddDiskRoute    = commandRoute[AddDiskRequest]("add-disk", "Began to add a disk to Ceph")
	RemoveDiskRoute = commandRoute[RemoveDiskRequest]("remove-disk", "Began to remove a disk from Ceph")
)

func commandRoute[Request any](name, timeline string) hostapi.Route[Request, hostapi.Raw] {
	return hostapi.Define[Request, hostapi.Raw](hostapi.Spec{
		Method: "POST", Path: "/v1/storage/" + name, Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum, Timeline: timeline, DryRun: true, Stream: true,
	})
}

// WarningPrefix begins the message about a part of a change that has failed or is not verified. The change continues.
const WarningPrefix = "warning: "

// Progress is a step of a change. The last one has Done or Error set.
type Progress struct {
	Message string `json:"message,omitempty"`
	Error   string `json:"error,omitempty"`
	Done    bool   `json:"done,omitempty"`
}

// ConnectRequest describes an existing Ceph cluster. It must not be logged.
type ConnectRequest struct {
	Monitors []netip.AddrPort `json:"monitors"`
	User     string           `json:"user"`
	Key      string           `json:"key"`
	// BlockPool and FileSystem are Ceph's names for the two classes. One of them may be empty.
	BlockPool  string `json:"blockPool,omitempty"`
	FileSystem string `json:"fileSystem,omitempty"`
	// TakeOver accepts a Ceph cluster that another Kubernetes cluster has used.
	TakeOver bool `json:"takeOver,omitempty"`
}

// EnableRequest names the nodes that get a monitor, a manager and a metadata server.
type EnableRequest struct {
	Nodes []string `json:"nodes"`
}

// AddDiskRequest names an empty disk, and the memory for its OSD in bytes.
type AddDiskRequest struct {
	Node   string `json:"node"`
	Device string `json:"device"`
	Memory int64  `json:"memory"`
}

// RemoveDiskRequest names an OSD.
type RemoveDiskRequest struct {
	ID int `json:"id"`
}

// Layout is what the commands have set up, according to the store. It must not be logged.
type Layout struct {
	// FSID is empty if the cluster has no Ceph.
	FSID string `json:"fsid,omitempty"`
	// Connection is set for a Ceph cluster that Tripod has not set up, and the other fields for one that it has.
	Connection *ConnectRequest `json:"connection,omitempty"`
	// Monitors are sorted node names. Unfinished means that their setup is under way or has failed.
	Monitors   []string `json:"monitors,omitempty"`
	Unfinished bool     `json:"unfinished,omitempty"`
	// Disks are sorted by node and device.
	Disks []AddedDisk `json:"disks,omitempty"`
	// Enabling and Adding are the requests that are under way.
	Enabling []string         `json:"enabling,omitempty"`
	Adding   []AddDiskRequest `json:"adding,omitempty"`
}

// AddedDisk is an OSD with the request that has added it. If that is not known, the device has the kernel's name, and the
// memory is 0.
type AddedDisk struct {
	ID int `json:"id"`
	AddDiskRequest
}

// Status is the output of `controld storage`. Sizes count every copy.
type Status struct {
	Connected  bool             `json:"connected"`
	FSID       string           `json:"fsid,omitempty"`
	Monitors   []netip.AddrPort `json:"monitors,omitempty"`
	BlockPool  string           `json:"blockPool,omitempty"`
	FileSystem string           `json:"fileSystem,omitempty"`
	// Health is Ceph's own summary, such as HEALTH_OK. It is empty unless a majority of the monitors answers.
	Health    string   `json:"health,omitempty"`
	Bytes     int64    `json:"bytes"`
	UsedBytes int64    `json:"usedBytes"`
	Disks     []Disk   `json:"disks"`
	Warnings  []string `json:"warnings"`
	// DisksWarning is the one of the warnings that says why Disks is incomplete or not verified.
	DisksWarning string `json:"disksWarning,omitempty"`
}

// Disk is an OSD. Up means that its daemon runs, and In that Ceph places data on it.
type Disk struct {
	ID        int    `json:"id"`
	Host      string `json:"host"`
	Device    string `json:"device,omitempty"`
	Up        bool   `json:"up"`
	In        bool   `json:"in"`
	Bytes     int64  `json:"bytes"`
	UsedBytes int64  `json:"usedBytes"`
	// PlacementGroups is the number of placement groups of which it has a copy.
	PlacementGroups int `json:"placementGroups"`
}
