package cephapi

import (
	"net/netip"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes with which a peer sets Ceph up on a node's host. Each can be repeated.
var (
	InspectRoute = hostRoute[InspectRequest, HostState]("inspect")
	InstallRoute = hostRoute[InstallRequest, hostapi.None]("install")
	// ConfigureRoute writes ceph.conf, and starts the daemons for which the request has keys.
	ConfigureRoute = hostRoute[HostConfig, hostapi.None]("configure")
	// CreateOSDRoute returns the ID of the new OSD.
	CreateOSDRoute = hostRoute[OSDConfig, int]("create-osd")
	// RetireRoute stops daemons permanently. It does not erase a disk.
	RetireRoute = hostRoute[RetireRequest, hostapi.None]("retire")
)

func hostRoute[Request, Response any](name string) hostapi.Route[Request, Response] {
	return hostapi.Define[Request, Response](hostapi.Spec{
		Method: "POST", Path: "/operations/ceph/" + name, Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, Stream: true,
	})
}

// InspectRequest may name a disk to inspect.
type InspectRequest struct {
	Device string `json:"device,omitempty"`
	// OpenPort asks for a TestPort.
	OpenPort bool `json:"openPort,omitempty"`
}

// HostState is the input of the preflight check.
type HostState struct {
	Hostname string `json:"hostname"`
	// Received and Answered are the host's clock at the start and the end of the request.
	Received time.Time `json:"received"`
	Answered time.Time `json:"answered"`
	// Release is the major version of Ceph that is installed or that apt would install, or 0.
	Release int `json:"release"`
	// FSID identifies the Ceph cluster in the host's ceph.conf.
	FSID       string `json:"fsid,omitempty"`
	HasMonitor bool   `json:"hasMonitor,omitempty"`
	// MonitorPortError says why no new monitor can listen, and DiskError why the disk cannot be used.
	MonitorPortError string `json:"monitorPortError,omitempty"`
	DiskError        string `json:"diskError,omitempty"`
	// MonitorSpaceError says why a new monitor would refuse to start.
	MonitorSpaceError string `json:"monitorSpaceError,omitempty"`
	// TestPort is a port of Ceph's daemons that accepts one connection, so that the peer can test the firewall.
	TestPort uint16 `json:"testPort,omitempty"`
}

// InstallRequest selects the packages to install. Those of the client are always included.
type InstallRequest struct {
	Daemons bool `json:"daemons,omitempty"`
}

// HostConfig is the configuration of a host that runs daemons. It must not be logged.
type HostConfig struct {
	FSID     string                    `json:"fsid"`
	Address  netip.Addr                `json:"address"`
	Monitors map[string]netip.AddrPort `json:"monitors"`

	// NewMonitor means that the cluster does not know this host's monitor, which therefore cannot use an old store.
	NewMonitor bool `json:"newMonitor,omitempty"`

	MonitorKey        string `json:"monitorKey,omitempty"`
	AdminKey          string `json:"adminKey,omitempty"`
	ManagerKey        string `json:"managerKey,omitempty"`
	MetadataServerKey string `json:"metadataServerKey,omitempty"`
}

// OSDConfig describes a new OSD. It must not be logged.
type OSDConfig struct {
	Device       string `json:"device"`
	Memory       int64  `json:"memory"`
	BootstrapKey string `json:"bootstrapKey"`
	// UUID becomes that of the OSD, so that a repeated request returns the same one. 0.2.0 neither sends nor reads it.
	UUID string `json:"uuid,omitempty"`
}

// RetireRequest names an OSD, or without one the host's monitor, manager and metadata server.
type RetireRequest struct {
	FSID string `json:"fsid"`
	OSD  *int   `json:"osd,omitempty"`
}
