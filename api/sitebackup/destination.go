package sitebackup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"time"
)

// Format is the version of the layout, the Marker and the Set. A higher version is neither read nor deleted.
const Format = 1

// The layout of a destination. All object names are relative to RootDir in the configured directory or prefix.
const (
	RootDir          = "tripod-backup"
	MarkerObject     = "destination.json"
	MarkerCopyObject = "destination-copy.json" // It keeps the sets readable if the marker is lost or corrupt.
	SetsDir          = "sets"                  // ID.json is a manifest.
	ChecksDir        = "checks"                // REPOSITORY.json is a Check.
	PinsDir          = "pins"                  // The file ID, whatever it contains, keeps that set from being deleted.
	ReserveObject    = "reserve"               // It holds space for the writes that a full destination must accept.
	RepositoriesDir  = "repositories"          // Each subdirectory is an ordinary restic repository.
)

// Paths in restic snapshots. The files of a volume are at the root of its snapshot.
const (
	SiteSnapshotPath  = "cluster.db"
	SiteSupplyPath    = "supply"
	SiteHostsPath     = "hosts"     // followed by HOST and the file's path
	SitePasswordsPath = "passwords" // followed by the name of a volume's repository
	BlockVolumePath   = "volume.img"
)

// ErrFull means that the destination has no space left.
var ErrFull = errors.New("the backup destination is full")

// NoMarkerError is an ObjectStore's error for a missing marker. It matches fs.ErrNotExist.
type NoMarkerError struct {
	// Advice says what to check for that type of destination.
	Advice string
}

func (e NoMarkerError) Error() string { return fs.ErrNotExist.Error() + ": " + e.Advice }
func (NoMarkerError) Unwrap() error   { return fs.ErrNotExist }

// Object is a file at a destination. Its name is a slash-separated path below RootDir.
type Object struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	// Modified is by the destination's clock. Only ObjectStore.List sets it, and not through another peer.
	Modified time.Time `json:"-"`
}

// ObjectStore streams objects to and from a destination. It is safe for concurrent use. The error for a missing object
// wraps fs.ErrNotExist.
type ObjectStore interface {
	// Put creates or replaces an object atomically and durably. It stores nothing if r fails or has another size.
	Put(ctx context.Context, name string, r io.Reader, size int64) error
	// Get reads length bytes from offset, or the rest if length is 0.
	Get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error)
	Stat(ctx context.Context, name string) (Object, error)
	// List visits the objects at any depth below dir, in no order. A missing directory is empty.
	List(ctx context.Context, dir string, visit func(Object) error) error
	// Delete succeeds if the object is missing.
	Delete(ctx context.Context, name string) error
	// RemovePartial deletes the remains of interrupted uploads. No Put may be running.
	RemovePartial(ctx context.Context) error
	// LongestWait returns how long the destination has kept a running call waiting, or 0.
	LongestWait() time.Duration
	// String names the destination in messages.
	String() string
	io.Closer
}

// Marker identifies an initialized destination. A disk that is not mounted has none, and so receives no backup.
type Marker struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	// Cluster is the ID, in 16 hexadecimal digits, of the only cluster that may write.
	Cluster string `json:"cluster"`
	// SealedPassword is an age file with the site repository's password, for the cluster's CAs and recovery keys.
	SealedPassword []byte `json:"sealedPassword"`
	// RecoveryKey is the public half of the recovery key that is also a password of the site repository.
	RecoveryKey string `json:"recoveryKey"`
	// Peers has the IDs of that cluster's peers. A cluster that replaces it on one of them inherits the destination.
	Peers []string `json:"peers,omitempty"`
	// Predecessors has the clusters that the owner has replaced without their consent, the oldest first. They may still run,
	// so the owner deletes none of their sets, and each of them may take the destination back.
	Predecessors []string `json:"predecessors,omitempty"`
	// Displaced has the clusters from which the destination was taken back, or taken over by an operator. They do not inherit it.
	Displaced []string `json:"displaced,omitempty"`
	// TakenBack is set from when a predecessor takes the destination back until an operator takes it over. The displaced
	// cluster may be the one in production, so the owner deletes none of its sets.
	TakenBack bool `json:"takenBack,omitempty"`
	// Handovers counts the changes of the owner.
	Handovers int `json:"handovers,omitempty"`
}

// Secret is a password or key. Formatting it does not reveal it, but JSON encoding does.
type Secret string

func (Secret) String() string { return "(secret)" }

// GoString keeps the secret out of %#v output.
func (s Secret) GoString() string { return s.String() }

// Access is what a client of the gateway may do with a repository.
type Access int

// The levels of access.
const (
	ReadOnly   Access = iota
	AppendOnly        // It may also create objects, and delete locks.
	ReadWrite
)
