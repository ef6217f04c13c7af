package ceph

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path"
	"strconv"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

const subvolumeGroup = "tripod"

// ACLOption makes ceph-fuse support ACLs, as the kernel's client does.
const ACLOption = "--client-acl-type=posix_acl"

// FileSystem stores volumes as CephFS subvolumes. Many nodes can have access to a volume. It needs a running manager.
type FileSystem struct {
	Client Client
	Name   string
}

var _ Volumes = FileSystem{}

// command returns the arguments of a command for a subvolume. verb may have several words.
func (f FileSystem) command(verb, volume string, args ...string) []string {
	return append(append(strings.Fields("fs "+verb), f.Name, volume, "--group_name="+subvolumeGroup), args...)
}

// Location is a subvolume's directory, and the pool and RADOS namespace of its files.
type Location struct {
	Path      string `json:"path"`
	Pool      string `json:"data_pool"`
	Namespace string `json:"pool_namespace"`
}

// group returns the directory of all subvolumes. The path has the form GROUP/SUBVOLUME/UUID.
func (l Location) group() string { return path.Dir(path.Dir(l.Path)) }

type subvolume struct {
	Location
	State     string
	UsedBytes int64           `json:"bytes_used"`
	Quota     json.RawMessage `json:"bytes_quota"` // a number, or "infinite"
}

// subvolume returns a complete volume, or ErrNotFound or ErrCopying.
func (f FileSystem) subvolume(ctx context.Context, volume string) (subvolume, error) {
	if err := checkLocation(f.Name, volume); err != nil {
		return subvolume{}, err
	}
	s, err := query[subvolume](ctx, f.Client, "ceph", f.command("subvolume info", volume)...)
	switch {
	case failedWith(err, syscall.ENOENT): // Ceph returns the same error for a missing file system.
		if err := f.Client.ceph(ctx, "fs", "get", f.Name); err != nil {
			return s, fmt.Errorf("look for the volume %s in the file system %s: %w", volume, f.Name, err)
		}
		migrations, err := f.migrations(ctx, volume)
		if err != nil {
			return s, err
		}
		if len(migrations) > 0 {
			return s, volumeError(volume, errSwitching)
		}
		return s, volumeError(volume, ErrNotFound)
	case failedWith(err, syscall.EAGAIN):
		return s, volumeError(volume, ErrCopying)
	case err != nil:
		return s, fmt.Errorf("look for the volume %s in the file system %s: %w", volume, f.Name, err)
	case s.State == "snapshot-retained":
		return s, volumeError(volume, ErrNotFound)
	}
	return s, nil
}

// Create implements Volumes. It returns when a copy is complete.
func (f FileSystem) Create(ctx context.Context, volume string, size int64, from *Snapshot) error {
	if err := checkVolume(volume, size); err != nil {
		return err
	}
	if err := f.createIfMissing(ctx, volume, size, from); err != nil {
		return fmt.Errorf("create the volume %s: %w", volume, err)
	}
	return f.Expand(ctx, volume, size)
}

func (f FileSystem) createIfMissing(ctx context.Context, volume string, size int64, from *Snapshot) error {
	_, err := f.subvolume(ctx, volume)
	switch {
	case errors.Is(err, ErrCopying):
		return f.checkClone(ctx, volume)
	case err == nil && from != nil: // A deposed leader may have finished its copy before this one's.
		return f.removeUnfinishedCopiesOf(ctx, volume)
	case !errors.Is(err, ErrNotFound):
		return err
	}
	if from != nil {
		return f.copySnapshot(ctx, *from, volume, size)
	}
	return f.createSubvolume(ctx, volume, "--size="+strconv.FormatInt(size, 10))
}

func (f FileSystem) createSubvolume(ctx context.Context, name string, options ...string) error {
	if err := f.Client.ceph(ctx, "fs", "subvolumegroup", "create", f.Name, subvolumeGroup); err != nil {
		return err
	}
	return f.Client.ceph(ctx, f.command("subvolume create", name, append(options, "--namespace-isolated")...)...)
}

// Size implements Volumes.
func (f FileSystem) Size(ctx context.Context, volume string) (int64, error) {
	s, err := f.subvolume(ctx, volume)
	if err != nil {
		return 0, err
	}
	if string(s.Quota) == `"infinite"` { // An administrator has removed the quota.
		return math.MaxInt64, nil
	}
	return strconv.ParseInt(string(s.Quota), 10, 64)
}

// Expand implements Volumes.
func (f FileSystem) Expand(ctx context.Context, volume string, size int64) error {
	if current, err := f.Size(ctx, volume); err != nil || current >= size {
		return err
	}
	if err := f.Client.ceph(ctx, f.command("subvolume resize", volume, strconv.FormatInt(size, 10))...); err != nil {
		return fmt.Errorf("expand the volume %s: %w", volume, err)
	}
	return nil
}

// Delete implements Volumes. It cancels an unfinished copy or migration.
func (f FileSystem) Delete(ctx context.Context, volume string) error {
	if err := f.FinishMigrations(ctx, volume); err != nil { // Ceph would keep their directories for as long as a snapshot.
		return err
	}
	_, err := f.subvolume(ctx, volume)
	switch {
	case errors.Is(err, ErrNotFound):
		return f.removeUnfinishedCopiesOf(ctx, volume)
	case errors.Is(err, ErrCopying): // Ceph refuses to cancel a copy that has ended.
		err = except(syscall.EINVAL, f.Client.ceph(ctx, f.command("clone cancel", volume)...))
	case err == nil:
		if err := f.Client.checkUnused(ctx, volume); err != nil {
			return err
		}
		if err := f.removeUnfinishedCopiesOf(ctx, volume); err != nil {
			return err
		}
		if err := cephapi.CheckDeletion(ctx); err != nil {
			return err
		}
	}
	if err == nil {
		err = f.Client.ceph(ctx, f.command("subvolume rm", volume, "--force", "--retain-snapshots")...)
	}
	if failedWith(err, syscall.EAGAIN) {
		return volumeError(volume, ErrCopying)
	}
	if err != nil {
		return fmt.Errorf("delete the volume %s: %w", volume, err)
	}
	return nil
}

// CreateSnapshot implements Volumes.
func (f FileSystem) CreateSnapshot(ctx context.Context, s Snapshot) error {
	if err := checkLocation(f.Name, s.Volume); err != nil {
		return err
	}
	if err := s.check(); err != nil {
		return err
	}
	err := except(syscall.EEXIST, f.Client.ceph(ctx, f.command("subvolume snapshot create", s.Volume, s.Name)...))
	if failedWith(err, syscall.ENOENT) {
		if _, volumeErr := f.subvolume(ctx, s.Volume); volumeErr != nil {
			return volumeErr
		}
	}
	if err != nil {
		return fmt.Errorf("create the snapshot %s: %w", s, err)
	}
	return nil
}

// DeleteSnapshot implements Volumes.
func (f FileSystem) DeleteSnapshot(ctx context.Context, s Snapshot) error {
	if err := checkLocation(f.Name, s.Volume); err != nil {
		return err
	}
	if err := s.check(); err != nil {
		return err
	}
	// The manager finishes a command even after the caller has given up. Listing first keeps an outage from queuing the removal.
	err := f.Client.ceph(ctx, f.command("subvolume snapshot ls", s.Volume)...)
	if err == nil {
		if err := cephapi.CheckDeletion(ctx); err != nil {
			return err
		}
		err = f.Client.ceph(ctx, f.command("subvolume snapshot rm", s.Volume, s.Name)...)
	}
	if failedWith(err, syscall.ENOENT) {
		err = f.Client.ceph(ctx, "fs", "get", f.Name)
	}
	if err != nil {
		return fmt.Errorf("delete the snapshot %s: %w", s, err)
	}
	return nil
}

// Locate returns where a volume's data is. Only Migrate changes the result.
func (f FileSystem) Locate(ctx context.Context, volume string) (Location, error) {
	s, err := f.subvolume(ctx, volume)
	return s.Location, err
}

// Grant implements Volumes.
func (f FileSystem) Grant(ctx context.Context, a Attachment) (Access, error) {
	if err := a.check(); err != nil {
		return Access{}, err
	}
	at, err := f.Locate(ctx, a.Volume)
	if errors.Is(err, errSwitching) { // The leader may be copying another volume, or run a release that has no migrations.
		if err := f.SettleMigrations(ctx, a.Volume); err != nil {
			return Access{}, err
		}
		at, err = f.Locate(ctx, a.Volume)
	}
	if err != nil {
		return Access{}, err
	}
	return f.GrantAt(ctx, a, at)
}

// GrantAt is like Grant, but needs only the monitors, unless the volume is being migrated. After a host has failed, the manager
// takes longer to return.
func (f FileSystem) GrantAt(ctx context.Context, a Attachment, at Location) (Access, error) {
	if err := a.check(); err != nil {
		return Access{}, err
	}
	if err := checkLocation(f.Name, a.Volume); err != nil {
		return Access{}, err
	}
	user, err := f.Client.createUser(ctx, a, "allow r fsname="+f.Name, "mds", fmt.Sprintf("allow rw fsname=%s path=%q", f.Name, at.Path),
		"osd", fmt.Sprintf("allow rw pool=%q namespace=%q", at.Pool, at.Namespace))
	if err != nil {
		return Access{}, err
	}
	if err := f.keepAt(ctx, a.Volume, at); err != nil {
		return Access{}, err
	}
	return Access{Client: user, Path: at.Path}, nil
}

// Revoke implements Volumes. The metadata servers drop a session as soon as its client is on the blocklist.
func (f FileSystem) Revoke(ctx context.Context, volume string, match func(Attachment) bool) error {
	_, err := f.Client.revoke(ctx, volume, match)
	return err
}
