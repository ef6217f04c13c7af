package cephapi

import (
	"net/netip"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes with which a node gets and returns its access to volumes.
var (
	AttachRoute = nodeRoute[AttachRequest, Access]("POST", "attach")
	// AttachmentsRoute lists those of the calling node that it has not released.
	AttachmentsRoute = nodeRoute[hostapi.None, []Attachment]("GET", "attachments")
	ReleaseRoute     = nodeRoute[ReleaseRequest, hostapi.None]("POST", "release")
)

func nodeRoute[Request, Response any](method, name string) hostapi.Route[Request, Response] {
	return hostapi.Define[Request, Response](hostapi.Spec{
		Method: method, Path: "/tripod/v1/ceph/" + name, Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-ceph", Timeout: 50 * time.Second,
	})
}

// AttachRequest asks for a volume that has a VolumeAttachment for the calling node. The node chooses a new random ID.
type AttachRequest struct {
	Handle string `json:"handle"`
	ID     string `json:"id"`
}

// Access is ceph.Access with a key that can be sent. It must not be logged.
type Access struct {
	Monitors []netip.AddrPort `json:"monitors"`
	User     string           `json:"user"`
	Key      string           `json:"key"`
	Path     string           `json:"path"`
	// FileSystem is the name of the CephFS file system of a shared volume.
	FileSystem string `json:"fileSystem,omitempty"`
}

// Attachment is an attachment of the calling node.
type Attachment struct {
	Volume string `json:"volume"`
	ID     string `json:"id"`
	// Revoked means that the client can no longer write. It is also set if Ceph has evicted the client.
	Revoked bool `json:"revoked,omitempty"`
}

// ReleaseRequest states that the calling node has no client of an attachment, and will never start one.
type ReleaseRequest struct {
	Volume string `json:"volume"`
	ID     string `json:"id"`
	// SessionClosed means that the client has ended in an orderly way.
	SessionClosed bool `json:"sessionClosed,omitempty"`
}
