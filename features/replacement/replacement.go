// Package replacement has the types, the routes and the decisions of `controld node replace`, which lets a new host take
// over what a lost one held. The leader does the work with the operations of membership, Ceph and backups (package peer).
//
// Invariants:
//   - Nothing is taken from a host that shows a sign of life.
//   - A PVC is never deleted, so no controller can create an empty one in its place. Its PersistentVolume is exchanged
//     when the new volume has all its data.
//   - A volume that the new host has is never replaced by a backup.
//   - An OSD is removed only while it is down, after the new disks run, and when Ceph no longer needs it.
package replacement

import (
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes of the command. A peer forwards the first two to the leader.
var (
	// PlanRoute changes nothing.
	PlanRoute   = leaderRoute[Request, Plan]("plan", hostapi.NotRecorded)
	StartRoute  = leaderRoute[Request, Replacement]("start", "Began to replace a lost host")
	CancelRoute = hostapi.Define[Query, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/replacement/cancel", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Cancelled the replacement of a host",
	})
	ShowRoute = hostapi.Define[Query, Replacement](hostapi.Spec{
		Method: "GET", Path: "/v1/replacement", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
	})
)

func leaderRoute[Request, Response any](name, timeline string) hostapi.Route[Request, Response] {
	return hostapi.Define[Request, Response](hostapi.Spec{
		Method: "POST", Path: "/tripod/v1/replacement/" + name, Listener: hostapi.AdminSocket | hostapi.PeerAPI, Caller: hostapi.Peers,
		Store: hostapi.NeedsQuorum, Timeline: timeline, Stream: true,
	})
}

// Query names a lost host.
type Query struct {
	Name string `json:"name" query:"name"`
}

// Request asks for a replacement, or amends one that is under way.
type Request struct {
	Name string `json:"name"`
	// NewName is the new host's name. It defaults to Name.
	NewName string `json:"newName,omitempty"`
	// Disks are the paths of the new host's disks for Ceph. They default to those of the lost host.
	Disks []string `json:"disks,omitempty"`
	// PoweredOff is the operator's statement that the lost host is off.
	PoweredOff bool `json:"poweredOff,omitempty"`
}

// Plan is what StartRoute would store.
type Plan struct {
	Replacement
	// Changes is false if the stored replacement already is what the request asks for.
	Changes bool `json:"changes"`
	// Refusal says why StartRoute would refuse the request.
	Refusal string `json:"refusal,omitempty"`
}

// Replacement is what a lost host held, and how far the new host has got.
type Replacement struct {
	Name    string    `json:"name"`
	NewName string    `json:"newName"`
	Started time.Time `json:"started"`

	// Peer and Node are nil if the host did not have that role.
	Peer    *Peer    `json:"peer,omitempty"`
	Node    *Node    `json:"node,omitempty"`
	Ceph    Ceph     `json:"ceph,omitzero"`
	Volumes []Volume `json:"volumes,omitempty"`
	// Notes tell the operator about what the host held and the new one does not take over by itself.
	Notes []string `json:"notes,omitempty"`
	// StorageConfig is the key storage of the lost host's noded.yaml, as YAML.
	StorageConfig string `json:"storageConfig,omitempty"`
	// Packages are those that the new host needs.
	Packages []string `json:"packages"`

	Progress Progress `json:"progress"`
}

// Peer is the lost member of the control plane.
type Peer struct {
	ID string `json:"id"`
}

// Node is the lost Node, with the labels and taints that the new one gets. Its UID is empty if it was already deleted.
type Node struct {
	Name   string            `json:"name"`
	UID    types.UID         `json:"uid,omitempty"`
	Labels map[string]string `json:"labels,omitempty"`
	Taints []corev1.Taint    `json:"taints,omitempty"`
}

// Ceph has the lost host's daemons, and the disks that replace its OSDs.
type Ceph struct {
	// Monitor includes the manager and the metadata server.
	Monitor  bool   `json:"monitor,omitempty"`
	OSDs     []OSD  `json:"osds,omitempty"`
	NewDisks []Disk `json:"newDisks,omitempty"`
}

// OSD is a lost OSD. Ceph uses an ID again, so the UUID identifies it.
type OSD struct {
	ID   int    `json:"id"`
	UUID string `json:"uuid"`
	// Device is the path with which its disk was added. It is empty if that is not known.
	Device      string `json:"device,omitempty"`
	MemoryBytes int64  `json:"memoryBytes"`
}

// Disk becomes an OSD on the new host.
type Disk struct {
	Device      string `json:"device"`
	MemoryBytes int64  `json:"memoryBytes"`
	// UUID is chosen in advance, so that any leader recognizes the OSD.
	UUID string `json:"uuid"`
	// Replaces is the UUID of the lost OSD that had this path. It is empty if the operator has named the disk.
	Replaces string `json:"replaces,omitempty"`
}

// Volume is a local volume of the lost host that a PVC is bound to.
type Volume struct {
	sitebackup.Claim
	ClaimUID types.UID `json:"claimUID"`
	PV       string    `json:"persistentVolume"`
	PVUID    types.UID `json:"persistentVolumeUID"`
	Pool     string    `json:"pool"`
	Bytes    int64     `json:"bytes"`
	// Set is the newest backup set that has the data as of Captured. If there is none, NoBackup says why.
	Set      string    `json:"set,omitempty"`
	Captured time.Time `json:"captured,omitzero"`
	NoBackup string    `json:"noBackup,omitempty"`
	// Result is set when nothing remains to be done for the volume.
	Result string `json:"result,omitempty"`
}

// Progress is what the leader has done and seen.
type Progress struct {
	// Retired means that the lost host has left the cluster, so that the new one can join.
	Retired bool `json:"retired,omitempty"`
	// NodeRevoked keeps a later pass from revoking the certificates of a successor with the same name.
	NodeRevoked bool `json:"nodeRevoked,omitempty"`
	// NodeUID identifies the Node that has got the labels and taints.
	NodeUID         types.UID `json:"nodeUID,omitempty"`
	PeerJoined      bool      `json:"peerJoined,omitempty"`
	NodeJoined      bool      `json:"nodeJoined,omitempty"`
	MonitorReplaced bool      `json:"monitorReplaced,omitempty"`
	// CephHostRemoved means that the old name has left Ceph's CRUSH map.
	CephHostRemoved bool `json:"cephHostRemoved,omitempty"`
	// Remaining has the next steps of each unfinished part.
	Remaining map[Part][]Step `json:"remaining,omitempty"`
	Cancelled bool            `json:"cancelled,omitempty"`
}

// Part is a part of a replacement that advances independently of the others.
type Part string

// The parts.
const (
	HostPart   Part = "host"
	CephPart   Part = "ceph"
	VolumePart Part = "volumes"
)

// Parts lists the parts in the order in which they are shown.
var Parts = []Part{HostPart, CephPart, VolumePart}

// IsFinished reports whether the leader has nothing more to do.
func (r Replacement) IsFinished() bool { return len(r.Progress.Remaining) == 0 }

// Steps returns the next steps of all parts.
func (r Replacement) Steps() (steps []Step) {
	for _, part := range Parts {
		steps = append(steps, r.Progress.Remaining[part]...)
	}
	return steps
}

// Status describes an unfinished replacement by its most urgent step.
func (r Replacement) Status() operation.Status {
	command := "controld node replace " + r.Name
	s := operation.Status{Kind: operation.HostReplacement, State: operation.Running, Progress: "replacing " + r.Name, Cancel: command + " --cancel"}
	steps := r.Steps()
	for _, state := range []operation.State{operation.Stopped, operation.Running, operation.Waiting} {
		if i := slices.IndexFunc(steps, func(step Step) bool { return step.State == state }); i >= 0 {
			s.State, s.Progress = state, s.Progress+": "+steps[i].Text+" (see `"+command+"`)"
			break
		}
	}
	return s
}
