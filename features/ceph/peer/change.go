package peer

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	changeFormat = 1
	// maxMessages bounds a stored change, which can have a warning for each node.
	maxMessages = 200
)

// ChangeRequest is the command that has begun a change. Exactly one field is set.
type ChangeRequest struct {
	Enable     *cephapi.EnableRequest     `json:"enable,omitempty"`
	AddDisk    *cephapi.AddDiskRequest    `json:"addDisk,omitempty"`
	RemoveDisk *cephapi.RemoveDiskRequest `json:"removeDisk,omitempty"`
}

// Change is the stored progress of a change of Ceph's hosts or disks. It holds no secret.
type Change struct {
	Format int `json:"format"`
	// Cluster is the Raft cluster's ID. A restore changes that, and so voids the change.
	Cluster uint64        `json:"cluster,string"`
	ID      string        `json:"id"`
	Request ChangeRequest `json:"request"`
	// FSID identifies the Ceph cluster. If NewCluster is set, the change stores the connection to it.
	FSID       string `json:"fsid"`
	NewCluster bool   `json:"newCluster,omitempty"`
	// UpgradePlan is the revision that the upgrade plan had at the admission.
	UpgradePlan int64       `json:"upgradePlan"`
	Disk        changedDisk `json:"disk,omitzero"`

	Phase   phase     `json:"phase"`
	Updated time.Time `json:"updated"`
	// Messages is the output of the command so far. Wait follows it while Ceph moves data.
	Messages []string `json:"messages,omitempty"`
	Wait     string   `json:"wait,omitempty"`
	// NoAnswer means that Ceph has not said whether it has moved the data.
	NoAnswer bool `json:"noAnswer,omitempty"`
	// Error says why the change has failed. Reported means that the operator knows its result.
	Error    string `json:"error,omitempty"`
	Reported bool   `json:"reported,omitempty"`

	version records.Version
}

// changedDisk is the OSD that a change adds or removes.
type changedDisk struct {
	// UUID is chosen for a new OSD in advance, so that its node recognizes a repeated request.
	UUID string `json:"uuid,omitempty"`
	ID   int    `json:"id"`
	// Host and Weight are those of an OSD before its removal. One that has never started has no host.
	Host   string  `json:"host,omitempty"`
	Weight float64 `json:"weight,omitempty"`
}

// String describes the request as an activity. Two requests that do the same have the same description.
func (r ChangeRequest) String() string {
	switch {
	case r.Enable != nil:
		return "setting up Ceph on " + strings.Join(slices.Sorted(slices.Values(r.Enable.Nodes)), ", ")
	case r.AddDisk != nil:
		return fmt.Sprintf("adding the disk %s on %s", r.AddDisk.Device, r.AddDisk.Node)
	case r.RemoveDisk != nil:
		return fmt.Sprintf("removing the disk %d", r.RemoveDisk.ID)
	}
	return "changing the connection to Ceph"
}

func (r ChangeRequest) equal(other ChangeRequest) bool {
	if r.AddDisk != nil && other.AddDisk != nil {
		return *r.AddDisk == *other.AddDisk
	}
	return r.String() == other.String()
}

func (c Change) isFinished() bool { return c.Phase == phaseDone || c.Phase == phaseFailed }

// excludes reports whether the unfinished change c keeps another request from starting. Moving data can take days, and may
// end only when a disk is added or a host is replaced.
func (c Change) excludes(other ChangeRequest) bool {
	if c.Request.AddDisk != nil && other.AddDisk != nil {
		return c.Request.AddDisk.Node == other.AddDisk.Node // The preflight check would count the node's memory twice.
	}
	return c.Phase != phaseMoveData
}

const omittedWarnings = cephapi.WarningPrefix + "there are more warnings: see `journalctl -u controld` on the leader."

// withMessage adds a line of output. Beyond maxMessages, one line stands for all further warnings.
func (c Change) withMessage(message string) Change {
	if len(c.Messages) >= maxMessages && strings.HasPrefix(message, cephapi.WarningPrefix) {
		if slices.Contains(c.Messages, omittedWarnings) {
			return c
		}
		message = omittedWarnings
	}
	c.Messages = append(slices.Clip(c.Messages), message)
	return c
}

// status describes a change that is unfinished or has failed.
func (c Change) status() operation.Status {
	s := operation.Status{Kind: operation.StorageChange, State: operation.Running, Progress: c.Request.String()}
	switch c.Phase {
	case phaseFailed:
		reason, _, _ := strings.Cut(c.Error, "\n")
		s.State, s.Progress = operation.Stopped, fmt.Sprintf("%s has failed: %s", c.Request, reason)
	case phaseMoveData:
		if c.NoAnswer { // An upgrade, an address change or a power cycle may be the remedy.
			s.State = operation.Waiting
		}
		if wait, _, _ := strings.Cut(c.Wait, "\n"); wait != "" {
			s.Progress += ": " + strings.TrimSuffix(strings.ToLower(wait[:1])+wait[1:], ".")
		}
		weight := "SIZE-IN-TIB"
		if c.Disk.Weight > 0 {
			weight = fmt.Sprintf("%.5f", c.Disk.Weight)
		}
		s.Cancel = fmt.Sprintf("ceph osd crush reweight osd.%d %s; ceph osd in %[1]d", c.Disk.ID, weight)
	default:
		s.Progress += ", in the phase " + string(c.Phase)
	}
	return s
}
