package cephapi

import "github.com/tripod-cluster/tripod/internal/hostapi"

// The routes of a node's backup or restore job. Only the peer that has sent the job accepts them, and only for its volumes.
var (
	// JobSnapshotRoute takes the snapshot that a backup job then attaches.
	JobSnapshotRoute = nodeRoute[JobSnapshotRequest, hostapi.None]("POST", "job-snapshot")
	// JobAttachRoute gives a backup job its snapshot, or a restore job its empty volume. It works once for each volume.
	JobAttachRoute = nodeRoute[JobAttachRequest, JobAccess]("POST", "job-attach")
)

// JobSnapshotRequest names a volume of a backup job.
type JobSnapshotRequest struct {
	Handle string `json:"handle"`
}

// JobAttachRequest names a volume of a job. The node chooses a new random ID.
type JobAttachRequest struct {
	Handle string `json:"handle"`
	ID     string `json:"id"`
	// Copy asks for a copy of a shared volume's snapshot. The node gets the snapshot itself if the leader cannot copy it.
	Copy bool `json:"copy,omitempty"`
}

// JobAccess is a job's access to one volume. It must not be logged.
type JobAccess struct {
	Access
	// Volume is the name in the attachment. For a backup, it is that of the snapshot.
	Volume string `json:"volume"`
	// FSType is empty for a raw block volume.
	FSType string `json:"fsType,omitempty"`
	// Copying means that the other fields are empty, and the node must repeat its request.
	Copying bool `json:"copying,omitempty"`
}
