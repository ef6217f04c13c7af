package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/sitebackup"
	"github.com/tripod-cluster/tripod/internal/sitebackup/catalog"
)

const concurrentNodes = 4

// saveVolumes gives each volume an outcome. A node's failure affects only its volumes, but the destination's is an error.
func (b *backupRun) saveVolumes(ctx context.Context, volumes []*volume) error {
	byNode := map[string][]*volume{}
	for _, v := range volumes {
		if v.Outcome == "" {
			byNode[v.Node] = append(byNode[v.Node], v)
		}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	slots := make(chan struct{}, concurrentNodes)
	var nodes sync.WaitGroup
	for _, pending := range byNode {
		report := b.progress.addPart(b.estimate(pending))
		nodes.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if err := b.saveNode(ctx, pending, report); err != nil {
				fail(err)
			}
		})
	}
	nodes.Wait()
	return context.Cause(ctx)
}

func (b *backupRun) estimate(volumes []*volume) (bytes int64) {
	for _, v := range volumes {
		bytes += b.previous[v.UID].Bytes
	}
	return bytes
}

func (b *backupRun) saveNode(ctx context.Context, pending []*volume, report func(sitebackup.Progress)) error {
	var done int64
	for len(pending) > 0 && ctx.Err() == nil {
		pods, err := b.source.pods() // Pods may have been replaced during the earlier jobs.
		if err != nil {
			return err
		}
		group, rest, podUIDs := nextGroup(pending, pods)
		err = b.saveGroup(ctx, group, podUIDs, func(p sitebackup.Progress) {
			report(sitebackup.Progress{Bytes: done + p.Bytes, TotalBytes: done + cmp.Or(p.TotalBytes, b.estimate(group)) + b.estimate(rest)})
		})
		if err != nil {
			return err
		}
		for _, v := range group {
			done += v.Data.Bytes
		}
		report(sitebackup.Progress{Bytes: done, TotalBytes: done + b.estimate(rest)})
		pending = rest
	}
	return nil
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
	results, jobErr := b.session.RunJob(ctx, group[0].Node, sitebackup.Job{Driver: group[0].driver, Backup: job}, report)
	for i, v := range group {
		failure := jobErr
		if failure == nil {
			failure = b.accept(ctx, v, job.Volumes[i].Repository, results[i])
		}
		if errors.Is(failure, sitebackup.ErrFull) {
			return fmt.Errorf("back up volume %s: %w", v.Key(), failure)
		}
		if failure = b.checkIfDamaged(ctx, b.session, job.Volumes[i].Repository, failure); failure != nil {
			v.leaveOut(sitebackup.Failed, failure.Error())
		}
	}
	return nil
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
