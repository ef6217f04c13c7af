package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/operation"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
	"github.com/tripod-cluster/tripod/internal/sitebackup/catalog"
)

const concurrentNodes = 4

// saveVolumes gives each volume an outcome. A node's failure affects only its volumes, but the destination's is an error.
// Each node runs one job at a time.
func (b *backupRun) saveVolumes(ctx context.Context, volumes []*volume) error {
	pending := slices.DeleteFunc(slices.Clone(volumes), func(v *volume) bool { return v.Outcome != "" })
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	reportPending := b.progress.addPart(0)
	busy, finished := map[string]bool{}, make(chan string, concurrentNodes)
	for len(pending) > 0 && ctx.Err() == nil {
		now, err := b.source.nodesAndPods() // Pods may have moved during the earlier jobs.
		if err != nil {
			fail(err)
			break
		}
		for _, v := range pending {
			if v.driver == cephapi.Driver {
				v.Node = cmp.Or(now.nodeForCeph(v, b.set.ID), v.Node)
			}
		}
		i := slices.IndexFunc(pending, func(v *volume) bool { return !busy[v.Node] })
		if i < 0 || len(busy) == concurrentNodes {
			delete(busy, <-finished)
			continue
		}
		group, rest, podUIDs := nextGroup(slices.Concat(pending[i:i+1], pending[:i], pending[i+1:]), now.pods)
		pending, busy[group[0].Node] = rest, true
		reportPending(sitebackup.Progress{TotalBytes: b.estimate(pending)})
		report := b.progress.addPart(b.estimate(group))
		go func() {
			if err := b.saveGroup(ctx, group, podUIDs, report); err != nil {
				fail(err)
			}
			finished <- group[0].Node
		}()
	}
	for range len(busy) {
		<-finished
	}
	return context.Cause(ctx)
}

func (b *backupRun) estimate(volumes []*volume) (bytes int64) {
	for _, v := range volumes {
		bytes += b.previous[v.UID].Bytes
	}
	return bytes
}

func (b *backupRun) saveGroup(ctx context.Context, group []*volume, podUIDs []string, report func(sitebackup.Progress)) (err error) {
	job := &sitebackup.BackupJob{Set: b.set.ID, PodUIDs: podUIDs, FreezeTimeout: time.Duration(b.config.BackupFreezeTimeout)}
	for _, v := range group {
		entry := sitebackup.BackupVolume{Claim: v.Claim, CaptureVolume: v.capture}
		if entry.Repository, entry.Init, err = b.session.Writable(ctx, catalog.VolumeBase(v.UID)); err != nil {
			return err
		}
		if entry.Parent, err = b.parent(ctx, v.UID, entry.Repository); err != nil {
			return err
		}
		job.Volumes = append(job.Volumes, entry)
	}
	results, jobErr := b.runJob(ctx, group[0].Node, sitebackup.Job{Driver: group[0].driver, Backup: job}, report)
	after, err := b.source.nodesAndPods()
	if err != nil {
		return err
	}
	var done int64
	for i, v := range group {
		failure := cmp.Or(jobErr, after.checkNotMoved(v))
		if failure == nil {
			failure = b.accept(ctx, v, job.Volumes[i].Repository, results[i])
		}
		if errors.Is(failure, sitebackup.ErrFull) {
			return fmt.Errorf("back up volume %s: %w", v.Key(), failure)
		}
		if failure = b.checkIfDamaged(ctx, b.session, job.Volumes[i].Repository, failure); failure != nil {
			v.leaveOut(sitebackup.Failed, failure.Error())
		}
		done += v.Data.Bytes
	}
	report(sitebackup.Progress{Bytes: done, TotalBytes: done})
	return nil
}

// runJob does not wait for Ceph again once it has failed to answer, because that would delay the local volumes.
func (b *backupRun) runJob(ctx context.Context, node string, job sitebackup.Job, report func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error) {
	if err := b.cephFailure.Load(); err != nil && job.Driver == cephapi.Driver {
		return nil, *err
	}
	results, err := b.session.RunJob(ctx, node, job, report)
	if errors.Is(err, operation.ErrNoCephAnswer) {
		b.cephFailure.Store(&err)
	}
	return results, err
}

// accept records a node's result if the volume's own repository has the snapshot.
func (b *backupRun) accept(ctx context.Context, v *volume, repository string, result sitebackup.VolumeResult) error {
	if result.Outcome != sitebackup.Saved {
		return errors.New(cmp.Or(result.Reason, "the node gave no reason"))
	}
	snapshots, err := b.session.Snapshots(ctx, repository)
	if err != nil {
		return err
	}
	if !slices.Contains(snapshots, result.Data.Snapshot) {
		return fmt.Errorf("node %s reported a snapshot that the destination does not have: run `controld backup verify`", v.Node)
	}
	result.Data.Repository, result.Reason, result.Captured = repository, shorten(result.Reason), result.Captured.UTC()
	result.Method = sitebackup.Method(shorten(string(result.Method)))
	v.VolumeResult = result
	if v.Block { // The volume may have grown since the run began.
		v.CapacityBytes = max(v.CapacityBytes, v.Data.Bytes)
	}
	return nil
}
