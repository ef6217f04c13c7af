package sitebackup

import "github.com/tripod-cluster/tripod/internal/hostapi"

const routePrefix = "/tripod/v1/backup/"

// GatewayPath is followed by a repository's name and a path of restic's REST protocol.
const GatewayPath = routePrefix + "repositories/"

// DirectoryPath is the prefix of the routes by which peers use another peer's backup directory.
const DirectoryPath = routePrefix + "directory/"

// The routes of the commands. A peer forwards them to the leader.
var (
	InitRoute    = commandRoute[InitRequest, hostapi.None]("POST", "init", "Initialized the backup destination")
	CreateRoute  = commandRoute[hostapi.None, Run]("POST", "create", "Started a backup")
	VerifyRoute  = commandRoute[SetRequest, Run]("POST", "verify", "Started a verification of the backups")
	DeleteRoute  = commandRoute[SetRequest, hostapi.None]("POST", "delete", "Deleted a backup set")
	PinRoute     = commandRoute[SetRequest, PinResult]("POST", "pin", "Pinned a backup set")
	UnpinRoute   = commandRoute[SetRequest, PinResult]("POST", "unpin", "Unpinned a backup set")
	CancelRoute  = commandRoute[hostapi.None, CancelResult]("POST", "cancel", "Cancelled a backup or verification")
	ListRoute    = commandRoute[hostapi.None, SetList]("GET", "sets", hostapi.NotRecorded)
	StatusRoute  = commandRoute[hostapi.None, Status]("GET", "status", hostapi.NotRecorded)
	RestoreRoute = commandRoute[RestoreRequest, []Restore]("POST", "restore", "Started a restore of volumes")
	// CancelRestoresRoute returns the PVCs whose restore it has stopped.
	CancelRestoresRoute = commandRoute[hostapi.None, []Claim]("POST", "cancel-restores", "Cancelled the restores of volumes")
)

// The routes between hosts.
var (
	JobRoute = hostapi.Define[Job, hostapi.Raw](hostapi.Spec{
		Method: "POST", Path: "/operations/backup/job", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers, Stream: true, MaxRequestBytes: 1 << 20,
	})
	NodeConfigFilesRoute = hostapi.Define[hostapi.None, []ConfigFile](hostapi.Spec{
		Method: "GET", Path: "/operations/backup/config-files", Listener: hostapi.KubeletAPI, Caller: hostapi.Peers,
	})
	PeerConfigFilesRoute = hostapi.Define[hostapi.None, []ConfigFile](hostapi.Spec{
		Method: "GET", Path: routePrefix + "config-files", Listener: hostapi.PeerAPI, Caller: hostapi.Peers,
	})
	GatewayRoute = hostapi.Define[hostapi.Raw, hostapi.Raw](hostapi.Spec{
		Path: GatewayPath, Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-backup", Stream: true,
	})
)

func commandRoute[Request, Response any](method, name, timeline string) hostapi.Route[Request, Response] {
	return hostapi.Define[Request, Response](hostapi.Spec{
		Method: method, Path: routePrefix + name, Listener: hostapi.AdminSocket | hostapi.PeerAPI, Caller: hostapi.Peers,
		Store: hostapi.NeedsQuorum, Timeline: timeline, Stream: true, MaxRequestBytes: 4 << 20, MaxResponseBytes: 256 << 20,
	})
}

// InitRequest prepares the destination. The recovery key is not stored.
type InitRequest struct {
	RecoveryKey Secret `json:"recoveryKey"`
	TakeOver    bool   `json:"takeOver,omitempty"`
	// AllowUnauthenticated accepts a destination whose password anyone with the public recovery key could have sealed.
	AllowUnauthenticated bool `json:"allowUnauthenticated,omitempty"`
}

// SetRequest names a set. A verification without a set covers all sets.
type SetRequest struct {
	Set string `json:"set,omitempty"`
}

// PinResult has the ID of the set that was pinned or unpinned.
type PinResult struct {
	Set    string `json:"set"`
	Pinned bool   `json:"pinned"`
}

// CancelResult says what a cancellation has changed.
type CancelResult struct {
	// Stopped describes the task that was running, such as "a backup".
	Stopped string `json:"stopped,omitempty"`
	// Ended describes a task that was too far along to be cancelled, such as a backup whose set was written.
	Ended               string `json:"ended,omitempty"`
	RepetitionWithdrawn bool   `json:"repetitionWithdrawn,omitempty"`
	// VolumesReleased means that the deletion of volumes no longer waits for a backup.
	VolumesReleased bool `json:"volumesReleased,omitempty"`
}

// SetList lists the sets, newest first.
type SetList struct {
	Sets []SetInfo `json:"sets"`
}

// RestoreRequest stores a Restore for each target. The caller then creates the PVCs.
type RestoreRequest struct {
	Set     string          `json:"set"`
	Targets []RestoreTarget `json:"targets"`
}

// RestoreTarget names a PVC in a set, and the new PVC that receives its data.
type RestoreTarget struct {
	From Claim `json:"from"`
	To   Claim `json:"to"`
	// SizeBytes, if set, replaces the calculated size of the new volume.
	SizeBytes int64 `json:"sizeBytes,omitempty"`
	// SectorBytes, if set, is the sector size of a raw block volume whose set does not record it.
	SectorBytes int `json:"sectorBytes,omitempty"`
}
