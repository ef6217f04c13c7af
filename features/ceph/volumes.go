package ceph

import (
	"context"
	"fmt"
	"regexp"
	"sync"
)

// Volumes manages the volumes of a BlockPool or a FileSystem. Sizes are in bytes.
type Volumes interface {
	// Create creates a volume of at least the given size, unless it exists. The volume is empty if from is nil, and
	// otherwise an independent copy of that snapshot. An incomplete copy can never be used. Create may return ErrCopying.
	Create(ctx context.Context, volume string, size int64, from *Snapshot) error
	// Size returns a volume's size, or ErrNotFound.
	Size(ctx context.Context, volume string) (int64, error)
	// Expand grows a volume, which may be in use. It does nothing if the volume is large enough.
	Expand(ctx context.Context, volume string, size int64) error
	// Delete deletes a volume if it exists, but not its snapshots. It may return ErrInUse.
	Delete(ctx context.Context, volume string) error

	// CreateSnapshot takes a snapshot unless it exists. The volume may be in use.
	CreateSnapshot(context.Context, Snapshot) error
	// DeleteSnapshot deletes a snapshot if it exists. Either it fails, or an unfinished copy of the snapshot does.
	DeleteSnapshot(context.Context, Snapshot) error

	// Grant gives a node access to a volume. If only one node may write, the caller must then revoke all other attachments,
	// before it passes the key on. Of two simultaneous callers, at least one thereby revokes the other.
	Grant(context.Context, Attachment) (Access, error)
	// Revoke ends the access of a volume's matching attachments. When it returns, their clients can no longer write.
	// After ErrShortBlock, no other node may get a volume that has only one writer.
	// It calls match only for attachments that existed before the first such call.
	Revoke(ctx context.Context, volume string, match func(Attachment) bool) error

	// GrantCapture lets a node read the volume's snapshot that has the name a.Volume. The node cannot change the volume.
	GrantCapture(ctx context.Context, volume string, a Attachment) (Access, error)
	// DeleteCapture ends that access, and deletes the snapshot if it exists.
	DeleteCapture(context.Context, Snapshot) error
}

// Snapshot identifies a snapshot.
type Snapshot struct{ Volume, Name string }

func (s Snapshot) String() string { return s.Volume + "@" + s.Name }

func (s Snapshot) check() error {
	if err := checkName("volume", s.Volume); err != nil {
		return err
	}
	return checkName("snapshot", s.Name)
}

// Names become parts of command lines, user names and capabilities, where other characters have a meaning.
var (
	namePattern     = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9][-a-z0-9]{0,62}$`) })
	poolNamePattern = regexp.MustCompile(`^\w[-.\w]*$`)
	nodeNamePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9][-.a-z0-9]{0,252}$`) })
)

func checkName(kind, name string) error {
	if !namePattern().MatchString(name) {
		return fmt.Errorf("invalid %s name %q: use at most 63 lower case letters, digits and -", kind, name)
	}
	return nil
}

// checkLocation checks the name of a pool or file system, and that of a volume in it.
func checkLocation(pool, volume string) error {
	if !poolNamePattern.MatchString(pool) {
		return fmt.Errorf("invalid name %q of a pool or file system: use only letters, digits, dots, _ and -", pool)
	}
	return checkName("volume", volume)
}

func checkVolume(name string, size int64) error {
	if size <= 0 { // For CephFS, zero would mean no quota.
		return fmt.Errorf("invalid size %d for the volume %s: it must be positive", size, name)
	}
	return checkName("volume", name)
}

func volumeError(volume string, reason error) error {
	return fmt.Errorf("the volume %s %w", volume, reason)
}

func snapshotNotFound(s Snapshot) error { return fmt.Errorf("the snapshot %s %w", s, ErrNotFound) }
