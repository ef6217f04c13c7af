package disks

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// TrashRetention is how long a deleted volume is kept, unless its space is needed.
	TrashRetention = 72 * time.Hour
	// minimumWatchedRetention is how long a process watches a volume in the trash before it erases it for its age. Its
	// clock may be wrong, or the site may have been off for days.
	minimumWatchedRetention = 24 * time.Hour

	// EraseAnnotation, with the value "true" on a PV or its StorageClass, makes a deletion skip the trash.
	EraseAnnotation = Driver + "/erase-on-delete"

	// CephLocation takes the place of a node's name for the volumes and snapshots on Ceph. No Node can have this name.
	CephLocation = "Ceph"

	trashFormat = 1
)

// Trash keeps the deleted volumes of a pool, a node or Ceph. A volume is named by its handle. The methods are idempotent.
type Trash interface {
	// Trashed lists the volumes, oldest first. With an error, it still returns those that it could read.
	Trashed(context.Context) ([]TrashedVolume, error)
	// MoveToTrash is like Backend.Delete, but keeps the data. It erases a volume that is known to have none.
	MoveToTrash(ctx context.Context, handle string, binding Binding) error
	// Undelete makes a volume usable again under its handle. It fails with NotFound if the volume has been erased.
	Undelete(ctx context.Context, handle string) error
	// Erase deletes a volume in the trash permanently. It never affects one that is not there.
	Erase(ctx context.Context, handle string) error
}

// Binding is what a deleted volume needs to get its PV and PVC back.
type Binding struct {
	PersistentVolume string   `json:"persistentVolume,omitempty"`
	Claim            string   `json:"claim,omitempty"` // NAMESPACE/NAME
	StorageClass     string   `json:"storageClass,omitempty"`
	AccessModes      []string `json:"accessModes,omitempty"`
	MountOptions     []string `json:"mountOptions,omitempty"`
	// EraseOnDelete is the value of the PV's own EraseAnnotation.
	EraseOnDelete string `json:"eraseOnDelete,omitempty"`
	// ClaimMetadata is what the PVC had last.
	ClaimMetadata ClaimMetadata `json:"claimMetadata,omitzero"`
}

// ClaimMetadata is what charts and selectors find a PVC by.
type ClaimMetadata struct {
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

// TrashRecord is stored with a volume in the trash, so that a restore of the cluster does not affect it.
type TrashRecord struct {
	Format  int       `json:"format"`
	Deleted time.Time `json:"deleted"`
	Binding
}

// NewTrashRecord returns the record of a volume that is deleted now.
func NewTrashRecord(binding Binding) TrashRecord {
	return TrashRecord{Format: trashFormat, Deleted: time.Now().UTC(), Binding: binding}
}

// TrashedVolume describes a volume in the trash.
type TrashedVolume struct {
	Handle  string    `json:"handle"`
	Size    int64     `json:"size"`             // in bytes
	FSType  string    `json:"fsType,omitempty"` // empty for a raw block volume
	Deleted time.Time `json:"deleted"`
	Binding
}

// TrashContents is the response to GET /disks/trash.
type TrashContents struct {
	Volumes []TrashedVolume `json:"volumes"`
	// Problem says why the list is incomplete.
	Problem string `json:"problem,omitempty"`
}

// TrashRequest is the body of POST /disks/trash/ACTION.
type TrashRequest struct {
	Handle  string  `json:"handle"`
	Binding Binding `json:"binding,omitzero"`
}

// The actions of POST /disks/trash/ACTION.
const (
	ActionMoveToTrash = "add"
	ActionUndelete    = "undelete"
	ActionErase       = "erase"
)

// SortOldestFirst sorts volumes in the order in which they are erased.
func SortOldestFirst(volumes []TrashedVolume) {
	slices.SortFunc(volumes, func(a, b TrashedVolume) int {
		if order := a.Deleted.Compare(b.Deleted); order != 0 {
			return order
		}
		return strings.Compare(a.Handle, b.Handle)
	})
}

// ErasedError is the error of Trash.Undelete for a volume that does not exist.
func ErasedError(handle string) error {
	return Errorf(NotFound, "volume %s is not in the trash any more: restore it from a backup set with `controld backup restore`", handle)
}

// TrashExpiry decides when the volumes of one trash have expired. It reads the wall clock only when it first sees a
// volume, so a later jump of that clock erases nothing. The zero value is ready to use.
type TrashExpiry struct {
	mu        sync.Mutex
	deadlines map[deletion]time.Time
}

// deletion identifies one stay of a volume in the trash.
type deletion struct {
	handle   string
	unixNano int64
}

// Expired returns the expired ones of all volumes in the trash.
func (e *TrashExpiry) Expired(volumes []TrashedVolume) (expired []TrashedVolume) {
	e.mu.Lock()
	defer e.mu.Unlock()
	now, deadlines := time.Now(), map[deletion]time.Time{}
	for _, v := range volumes {
		key := deletion{v.Handle, v.Deleted.UnixNano()}
		deadline, seen := e.deadlines[key]
		if !seen {
			age := min(max(now.Sub(v.Deleted), 0), TrashRetention-minimumWatchedRetention)
			deadline = now.Add(TrashRetention - age)
		}
		deadlines[key] = deadline
		if !now.Before(deadline) {
			expired = append(expired, v)
		}
	}
	e.deadlines = deadlines
	return expired
}

// NameOf returns the name in a handle, without its pool.
func NameOf(handle string) string {
	_, name, _ := strings.Cut(handle, "/")
	return name
}
