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
	"time"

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

const copyCleanupTimeout = 30 * time.Second

var runningCopies = make(chan struct{}, maxConcurrentCopies)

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
	if err := f.removeUnfinishedCopiesOf(ctx, volume); err != nil {
		return err
	}
	partial := partialSubvolumePrefix(volume) + strings.ToLower(rand.Text())
	copiesInProgress.Store(partial, true)
	defer copiesInProgress.Delete(partial)
	err := f.fillAndRename(ctx, from, partial, volume, size)
	if err == nil {
		return nil
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), copyCleanupTimeout)
	defer cancel()
	_ = f.endCopySessions(cleanup, func(name string) bool { return name == partial }) // RemoveAbandonedCopies tries again.
	return err
}

// fillAndRename sets the quota last, because the source may have exceeded its own.
func (f FileSystem) fillAndRename(ctx context.Context, from Snapshot, partial, volume string, size int64) error {
	if err := f.createSubvolume(ctx, partial); err != nil {
		return err
	}
	target, err := query[Location](ctx, f.Client, "ceph", f.command("subvolume info", partial)...)
	if err != nil {
		return err
	}
	group := path.Dir(path.Dir(target.Path)) // The path has the form GROUP/SUBVOLUME/UUID.
	user, err := f.copyUser(ctx)
	if err != nil {
		return err
	}
	out, err := f.runCopyScript(ctx, user, "copy", group, from, partial, path.Base(target.Path))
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
	_, err = f.runCopyScript(ctx, user, "publish", group, from, partial, strconv.FormatUint(source.SnapshotID, 10), volume)
	return err
}

// copyUser returns the user that all copies share. The peers' own user needs no rights in the file system.
//
// It is not limited to a path, because Ceph 16 then denies it the files of a snapshot whose directory has been deleted.
func (f FileSystem) copyUser(ctx context.Context) (Client, error) {
	monitor := fmt.Sprintf(`allow r fsname=%s, allow command "config-key set" with key prefix %[2]q, `+
		`allow command "config-key rm" with key prefix %[2]q`, f.Name, copyClientPrefix)
	return f.Client.ensureUser(ctx, copyUserPrefix+f.Name,
		"mon", monitor, "mds", "allow rw fsname="+f.Name, "osd", "allow rw tag cephfs data="+f.Name)
}

func (f FileSystem) runCopyScript(ctx context.Context, user Client, step, group string, from Snapshot, args ...string) (string, error) {
	python := hosttool.Tool{Name: "python3", Package: "ceph-common", Input: string(user.Key)}
	start := []string{"-I", "-c", copyScript, step, copyClientPrefix, group, from.Volume, from.Name}
	out, err := python.Run(ctx, slices.Concat(start, args, user.Options(), copyOptions, []string{"--client-fs=" + f.Name})...)
	if failedWith(err, syscall.ENOENT) {
		return "", snapshotNotFound(from)
	}
	if err != nil {
		return "", fmt.Errorf("copy the snapshot %s: %w", from, err)
	}
	return out, nil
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
