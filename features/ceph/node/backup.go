package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/freeze"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
)

const (
	disconnectTimeout = time.Minute
	// rbdSectorBytes is the logical sector size of all RBD devices.
	rbdSectorBytes = 512
)

// syncTool flushes in a child process, because that call hangs in the kernel while Ceph is unavailable.
var syncTool = hosttool.Tool{Name: "sync", Package: "coreutils"}

// backupDriver implements sitebackup.SharedVolumeDriver. The leader takes the snapshots, keeps the state of a restore, and
// removes both when the job ends.
type backupDriver struct {
	*attachments
	// locks has the mount points that jobs use.
	locks  *disks.NameLocks
	leader hostapi.Target
}

// BackupDriver returns the driver for backup and restore jobs.
func (c *Client) BackupDriver() sitebackup.SharedVolumeDriver { return c.backups }

func (d backupDriver) WithLeader(leader hostapi.Target) sitebackup.VolumeDriver {
	d.leader = leader
	return d
}

// jobDir has the mount points of jobs, and the records of their freezes.
func (s *attachments) jobDir() string { return filepath.Join(s.dir, "jobs") }

// Recover only thaws. It leaves the clients to runCleanup, because they can hang while Ceph is unavailable.
func (d backupDriver) Recover(context.Context) error { return freeze.Recover(d.jobDir()) }

// runCleanup ends the clients that jobs have left behind.
func (d backupDriver) runCleanup(ctx context.Context) {
	delay.Repeat(ctx, checkInterval, func() {
		all, _ := d.list() // checkClients reports the error.
		for _, a := range all {
			if filepath.Dir(a.Target) != d.jobDir() {
				continue
			}
			if unlock, err := d.lock(ctx, a.Target); err == nil {
				d.closeAndUnlock(ctx, a.Target, unlock)
			} else if a.Ready && a.usesFUSE() && d.check(ctx, &a) != nil {
				d.fuseClient(&a).kill(ctx) // On the blocklist, it could make the job hang instead of fail.
			}
		}
	})
}

func (a *attachment) usesFUSE() bool { return a.Pool == cephapi.Shared && a.DebugDir == "" }

func (d backupDriver) lock(ctx context.Context, target string) (unlock func(), _ error) {
	return d.locks.Take(ctx, "disconnected from an earlier job", "", target)
}

// closeTarget ends the client at a mount point, if there is one.
func (d backupDriver) closeTarget(ctx context.Context, target string) error {
	ctx, cancel := context.WithTimeout(ctx, disconnectTimeout)
	defer cancel()
	a, err := d.at(target)
	if err != nil {
		return err
	}
	if a != nil {
		if err := d.disconnect(ctx, a); err != nil {
			return err
		}
	}
	_ = os.Remove(target) // An empty directory does no harm.
	return nil
}

func (d backupDriver) closeAndUnlock(ctx context.Context, target string, unlock func()) {
	defer unlock()
	if err := d.closeTarget(ctx, target); err != nil {
		d.log.Warn("cannot end the Ceph client of a backup or restore; retrying", "path", target, "err", err)
	}
}

// jobVolume is a job's client of a volume or snapshot.
type jobVolume struct {
	*attachment
	view  sitebackup.View
	close func(context.Context)
}

// open attaches what the leader has prepared for a volume of the job.
func (d backupDriver) open(ctx context.Context, request cephapi.JobAttachRequest, options ...string) (v jobVolume, err error) {
	pool, volume, err := cephapi.ParseHandle(request.Handle)
	if err != nil {
		return v, err
	}
	if pool == cephapi.Replicated {
		if err := checkRBDSupport(ctx); err != nil {
			return v, err
		}
	}
	target := filepath.Join(d.jobDir(), pool+"_"+filepath.Base(volume))
	unlock, err := d.lock(ctx, target)
	if err != nil {
		return v, err
	}
	v.close = func(ctx context.Context) {
		d.closeAndUnlock(context.WithoutCancel(ctx), target, unlock)
		_ = d.releaseUnused(ctx) // This spares the leader a revocation. runReleases retries.
	}
	defer func() {
		if err != nil && ctx.Err() != nil { // A program may still be running, so runCleanup disconnects later.
			unlock()
		} else if err != nil {
			v.close(ctx)
		}
	}()
	if err := errors.Join(d.closeTarget(ctx, target), os.MkdirAll(target, 0o700)); err != nil {
		return v, err
	}
	if v.attachment, err = d.begin(pool, volume, target); err != nil {
		return v, err
	}
	request.ID = v.ID
	access, err := d.awaitAccess(ctx, request)
	if err != nil {
		return v, fmt.Errorf("get access to the volume %s: %w: see `controld storage`", volume, err)
	}
	v.Volume = access.Volume
	if err := d.save(v.attachment); err != nil {
		return v, err
	}
	spec := mountSpec{rawBlock: access.FSType == "", fsType: access.FSType, options: append(options, "nosuid", "nodev", "noexec")}
	if err := d.connect(ctx, v.attachment, access.Access, spec); err != nil {
		return v, err
	}
	v.view, err = v.describe(ctx, spec.rawBlock)
	return v, err
}

// awaitAccess needs no pause, because the leader waits before it answers that it is still copying.
func (d backupDriver) awaitAccess(ctx context.Context, request cephapi.JobAttachRequest) (cephapi.JobAccess, error) {
	for {
		access, err := hostapi.Call(ctx, d.leader, cephapi.JobAttachRoute, request)
		if err != nil || !access.Copying {
			return access, err
		}
	}
}

func (a *attachment) describe(ctx context.Context, rawBlock bool) (sitebackup.View, error) {
	if !rawBlock {
		space, err := usage.Space(ctx, a.Target)
		return sitebackup.View{Path: a.Target, Bytes: space.Used}, err
	}
	size, err := deviceSize(a.device())
	return sitebackup.View{Path: a.device(), Block: true, Bytes: size, SectorBytes: rbdSectorBytes}, err
}

// flush writes the kernel's cache of a volume to Ceph.
func (a *attachment) flush(ctx context.Context) error {
	mounted, err := mounts.Is(a.Target)
	if err != nil {
		return err
	}
	if mounted {
		_, err = syncTool.Run(ctx, "--file-system", a.Target)
	} else if a.mapping() != "" {
		_, err = syncTool.Run(ctx, a.device())
	}
	return err
}

// Fill writes to a volume that the leader has just emptied.
func (d backupDriver) Fill(ctx context.Context, request sitebackup.FillRequest, write func(sitebackup.View) error) error {
	v, err := d.open(ctx, cephapi.JobAttachRequest{Handle: request.Handle})
	if err != nil {
		return err
	}
	defer v.close(ctx)
	if err := write(v.view); err != nil {
		return err
	}
	if v.usesFUSE() {
		err = syncFiles(ctx, v.Target)
	} else {
		err = v.flush(ctx)
	}
	if err != nil {
		return fmt.Errorf("flush the restored data: %w", err)
	}
	return d.check(ctx, v.attachment)
}

// syncFiles flushes each file and directory, because the kernel does not pass syncfs on to ceph-fuse. Like
// syncTool, it uses a child process.
func syncFiles(ctx context.Context, dir string) error {
	_, err := hosttool.Tool{Name: "find", Package: "findutils"}.Run(ctx, dir, "-type", "f,d", "-exec", syncTool.Name, "--", "{}", "+")
	return err
}
