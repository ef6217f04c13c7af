package ceph

import (
	"context"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// copyScript replaces `ceph fs subvolume snapshot clone`, which drops extended attributes, ACLs, special files, hard links
// and the fractions of times, and leaves the copy in the RADOS namespace of its source.
//
//go:embed file_system_copy.py
var copyScript string

// copyOptions let the script read and write ACLs, and files of any owner.
var copyOptions = []string{ACLOption, "--client-permissions=false", "--log-file=", "--admin-socket="}

// maxConcurrentCopies limits the leader's memory. Each copy is a CephFS client, with a cache of up to 200 MiB.
const maxConcurrentCopies = 4

var runningCopies = make(chan struct{}, maxConcurrentCopies)

// partialSubvolumePrefix begins the names of a volume's unfinished copies. Each attempt has its own subvolume, which gets
// the volume's name when it is complete. No volume has a dot in its name.
func partialSubvolumePrefix(volume string) string { return volume + "." + partialPrefix }

// copySnapshot creates a volume with the contents of a snapshot, and at least that snapshot's quota.
func (f FileSystem) copySnapshot(ctx context.Context, from Snapshot, volume string, size int64) error {
	if err := from.check(); err != nil {
		return err
	}
	select {
	case runningCopies <- struct{}{}:
		defer func() { <-runningCopies }()
	case <-ctx.Done():
		return fmt.Errorf("wait for other copies: %w", ctx.Err())
	}
	if err := f.removePartialSubvolumes(ctx, volume); err != nil {
		return err
	}
	// The quota comes last, because the source may have exceeded its own.
	partial := partialSubvolumePrefix(volume) + strings.ToLower(rand.Text())
	if err := f.createSubvolume(ctx, partial); err != nil {
		return err
	}
	target, err := query[Location](ctx, f.Client, "ceph", f.command("subvolume info", partial)...)
	if err != nil {
		return err
	}
	group := path.Dir(path.Dir(target.Path)) // The path has the form GROUP/SUBVOLUME/UUID.
	user, err := f.copyUser(ctx, group)
	if err != nil {
		return err
	}
	out, err := f.runCopyScript(ctx, user, "copy", group, from, path.Join(partial, path.Base(target.Path)))
	if err != nil {
		return err
	}
	var source struct {
		SnapshotID uint64
		Quota      int64
	}
	if err := json.Unmarshal([]byte(out), &source); err != nil {
		return fmt.Errorf("decode the result of the copy: %w", err)
	}
	if err := f.Client.ceph(ctx, f.command("subvolume resize", partial, strconv.FormatInt(max(size, source.Quota), 10))...); err != nil {
		return err
	}
	_, err = f.runCopyScript(ctx, user, "publish", group, from, strconv.FormatUint(source.SnapshotID, 10), partial, volume)
	return err
}

// copyUser returns the user that all copies share. The peers' own user needs no rights in the file system.
func (f FileSystem) copyUser(ctx context.Context, group string) (Client, error) {
	return f.Client.ensureUser(ctx, "tripod-copy."+f.Name, "mon", "allow r fsname="+f.Name,
		"mds", fmt.Sprintf("allow rw fsname=%s path=%q", f.Name, group), "osd", "allow rw tag cephfs data="+f.Name)
}

func (f FileSystem) runCopyScript(ctx context.Context, user Client, step, group string, from Snapshot, args ...string) (string, error) {
	python := hosttool.Tool{Name: "python3", Package: "ceph-common", Input: string(user.Key)}
	start := []string{"-I", "-c", copyScript, step, group, from.Volume, from.Name}
	out, err := python.Run(ctx, slices.Concat(start, args, user.Options(), copyOptions, []string{"--client-fs=" + f.Name})...)
	if failedWith(err, syscall.ENOENT) {
		return "", snapshotNotFound(from)
	}
	if err != nil {
		return "", fmt.Errorf("copy the snapshot %s: %w", from, err)
	}
	return out, nil
}

func (f FileSystem) removePartialSubvolumes(ctx context.Context, volume string) error {
	all, err := query[[]struct{ Name string }](ctx, f.Client, "ceph", "fs", "subvolume", "ls", f.Name, "--group_name="+subvolumeGroup)
	if err := except(syscall.ENOENT, err); err != nil { // The group is created with the first volume.
		return fmt.Errorf("look for unfinished copies of the volume %s: %w", volume, err)
	}
	for _, s := range all {
		if !strings.HasPrefix(s.Name, partialSubvolumePrefix(volume)) {
			continue
		}
		if err := f.Client.ceph(ctx, f.command("subvolume rm", s.Name, "--force")...); err != nil {
			return fmt.Errorf("remove an unfinished copy of the volume %s: %w", volume, err)
		}
	}
	return nil
}

// checkClone returns the error for an incomplete clone of Ceph's manager, with which Tripod 0.2.0 made its copies.
//
// A failed one is not replaced. It has the volume's name, so a deposed leader's late removal could hit the finished volume.
func (f FileSystem) checkClone(ctx context.Context, volume string) error {
	clone, err := query[struct{ Status struct{ State string } }](ctx, f.Client, "ceph", f.command("clone status", volume)...)
	if err != nil {
		return err
	}
	if state := clone.Status.State; state == "failed" || state == "canceled" {
		return fmt.Errorf("the copy that Ceph's manager has begun has the state %s: delete the PVC, and create it again", state)
	}
	return volumeError(volume, ErrCopying)
}
