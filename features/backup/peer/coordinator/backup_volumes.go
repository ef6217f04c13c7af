package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// maxAttempts limits the jobs of a volume whose pods keep disturbing the capture.
	maxAttempts = 4
	// defaultAttemptDelay lets a pod finish starting.
	defaultAttemptDelay = 3 * time.Second
)

// saveVolumes gives each volume an outcome. A node's failure affects only its volumes, but the destination's is an error.
func (b *backupRun) saveVolumes(ctx context.Context, volumes []*volume) error {
	hasOutcome := func(v *volume) bool { return v.Outcome != "" }
	pending := slices.DeleteFunc(slices.Clone(volumes), hasOutcome)
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	reportPending := b.progress.addPart(0)
	var running runningGroups
	finished := make(chan *runningGroup, maxGroups)
	for (len(pending) > 0 || len(running) > 0) && ctx.Err() == nil {
		reportPending(sitebackup.Progress{TotalBytes: b.estimate(pending)})
		var next group
		if running.hasRoom() {
			var err error
			if next, err = b.nextGroup(ctx, running.prioritize(pending), running); err != nil {
				fail(err)
				break
			}
		}
		if len(next.volumes) == 0 {
			if ended := running.await(finished); ended != nil {
				pending = append(pending, slices.DeleteFunc(ended.volumes, hasOutcome)...)
			}
			continue
		}
		pending = slices.DeleteFunc(pending, func(v *volume) bool { return slices.Contains(next.volumes, v) })
		started := running.add(next)
		go func() {
			if err := b.saveGroup(ctx, started.group); err != nil {
				fail(err)
			}
			finished <- started
		}()
	}
	for range running {
		<-finished
	}
	return context.Cause(ctx)
}

// nextGroup returns the first group that may start, or an empty one.
func (b *backupRun) nextGroup(ctx context.Context, pending []*volume, running runningGroups) (group, error) {
	now, err := b.source.nodesAndPods() // Pods may have moved during the earlier jobs.
	if err != nil {
		return group{}, err
	}
	for _, v := range pending {
		if v.driver == cephapi.Driver {
			v.Node = cmp.Or(now.nodeForCeph(v, b.set.ID), v.Node)
		}
	}
	waiting := map[*volume]bool{}
	for _, v := range pending {
		if running.isBusy(v.Node) || waiting[v] {
			continue
		}
		g := now.groupOf(v, pending)
		if !running.admits(g) {
			for _, member := range g.volumes {
				waiting[member] = true
			}
			continue
		}
		if b.markDeletedClaims(ctx, g.volumes) { // The pods that name such a PVC do not belong to the group.
			return b.nextGroup(ctx, pending, running)
		}
		for _, member := range g.volumes {
			member.notes = now.hookNotes(member)
		}
		return g, nil
	}
	return group{}, nil
}

// markDeletedClaims reports whether it has found a PVC that was deleted since the backup began.
func (b *backupRun) markDeletedClaims(ctx context.Context, volumes []*volume) (found bool) {
	for _, v := range volumes {
		if v.claimDeleted {
			continue
		}
		uid, err := b.source.claimUID(ctx, v.Claim)
		if err == nil && uid != v.UID { // After an error, the volume is saved with the hooks of all pods that name the PVC.
			v.claimDeleted, found = true, true
		}
	}
	return found
}

func (b *backupRun) estimate(volumes []*volume) (bytes int64) {
	for _, v := range volumes {
		bytes += b.previous[v.UID].Bytes
	}
	return bytes
}

// startedJob is a job with its result.
type startedJob struct {
	*plannedJob
	request *sitebackup.BackupJob
	results []sitebackup.VolumeResult
	err     error
}

// saveGroup leaves the volumes without an outcome that need another attempt.
func (b *backupRun) saveGroup(ctx context.Context, g group) error {
	var jobs []*startedJob
	for _, planned := range g.jobs() {
		request, err := b.newRequest(ctx, planned)
		if err != nil {
			return err
		}
		jobs = append(jobs, &startedJob{plannedJob: planned, request: request})
	}
	b.runTogether(ctx, jobs, g)
	if ctx.Err() != nil { // These volumes have not failed, and may get another attempt.
		return context.Cause(ctx)
	}
	after, err := b.source.nodesAndPods()
	if err != nil {
		return err
	}
	for _, job := range jobs {
		if err := b.recordResults(ctx, job, after); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(g.volumes, func(v *volume) bool { return v.Outcome == "" }) {
		delay.Sleep(ctx, b.attemptDelay)
	}
	return nil
}

func (b *backupRun) newRequest(ctx context.Context, job *plannedJob) (_ *sitebackup.BackupJob, err error) {
	request := &sitebackup.BackupJob{
		Set: b.set.ID, PodUIDs: job.podUIDs, SkipHooks: job.skipHooks,
		FreezeTimeout: time.Duration(cmp.Or(b.settings.current().BackupFreezeTimeout, peer.Default().BackupFreezeTimeout)),
	}
	for _, v := range job.volumes {
		entry := sitebackup.BackupVolume{Claim: v.Claim, CaptureVolume: v.capture, ClaimDeleted: v.claimDeleted}
		if entry.Repository, entry.Init, err = b.session.Writable(ctx, catalog.VolumeBase(v.UID)); err != nil {
			return nil, err
		}
		if entry.Parent, err = b.parent(ctx, v.UID, entry.Repository); err != nil {
			return nil, err
		}
		request.Volumes = append(request.Volumes, entry)
	}
	return request, nil
}

// runTogether runs the jobs of a group. If one fails before the last post hook has ended, the others fail with it.
func (b *backupRun) runTogether(ctx context.Context, jobs []*startedJob, g group) {
	shared, tokens := b.barriers.join(g.nodes())
	ctx, watchdog := watchProgress(ctx, g.lastProgress)
	defer watchdog.stop()
	var all sync.WaitGroup
	for i, job := range jobs {
		if len(jobs) > 1 {
			job.request.Barrier = tokens[i]
		}
		report, finish := b.progress.addJob(job.String(), b.estimate(job.volumes))
		all.Go(func() {
			job.results, job.err = b.runJob(ctx, job.node, sitebackup.Job{Driver: job.driver, Backup: job.request}, watchdog.observing(report))
			b.barriers.leave(tokens[i], job.err)
			var bytes int64
			for _, result := range job.results {
				bytes += result.Data.Bytes
			}
			finish(bytes)
		})
	}
	all.Wait()
	first := slices.Index(tokens, shared.failedToken)
	if first >= 0 && shared.passed == 0 && len(jobs[first].volumes) == 0 && !errors.Is(shared.failure, sitebackup.ErrDisturbed) {
		// The node has only just gone down, or its release knows no jobs without volumes.
		g.skipHooksOn(jobs[first].node, shared.failure)
	}
	for i, job := range jobs {
		switch {
		case first < 0 || i == first || job.err == nil || errors.Is(job.err, errStalled):
		case shared.passed == 0: // No hook has run, so the rest can be saved without that job.
			job.err = fmt.Errorf("the job of %s failed: %w", jobs[first], sitebackup.ErrDisturbed)
		case errors.Is(shared.failure, restic.ErrDamaged): // That is about another repository.
			job.err = fmt.Errorf("the job of %s failed", jobs[first])
		default:
			job.err = fmt.Errorf("the job of %s failed: %w", jobs[first], shared.failure)
		}
	}
}

// recordResults gives a job's volumes their outcomes, unless another attempt may succeed.
func (b *backupRun) recordResults(ctx context.Context, job *startedJob, after inventory) error {
	for i, v := range job.volumes {
		repository := job.request.Volumes[i].Repository
		moved := after.checkNotMoved(v)
		if moved != nil && b.markDeletedClaims(ctx, []*volume{v}) { // That pod uses a new PVC of the same name.
			moved = nil
		}
		failure := cmp.Or(job.err, moved)
		mayRepeat := errors.Is(failure, sitebackup.ErrDisturbed)
		if failure == nil {
			failure = b.accept(ctx, v, repository, job.results[i])
			mayRepeat = job.results[i].Outcome == sitebackup.Failed && v.isOnCephFS()
			if mayRepeat {
				failure = v.copyIfDenied(failure)
			}
		}
		if errors.Is(failure, sitebackup.ErrFull) {
			return fmt.Errorf("back up volume %s: %w", v.Key(), failure)
		}
		// The slow job may hold the pool's free space, or may have slowed the copy down.
		if failure != nil && !mayRepeat && v.isBesideSlow && !errors.Is(failure, errStalled) && !errors.Is(failure, restic.ErrDamaged) {
			v.needsIdleNodes, mayRepeat = true, true
		}
		if v.attempts++; mayRepeat && v.attempts < maxAttempts {
			b.log.Info("repeating the backup of a volume", "pvc", v.Key(), "reason", failure)
		} else if failure = b.checkIfDamaged(ctx, b.session, repository, failure); failure != nil {
			v.leaveOut(sitebackup.Failed, failure.Error())
		}
	}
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
	notes := v.notes
	if v.claimDeleted {
		notes = append(notes, "the PVC was deleted before its volume was saved")
	}
	if result.Reason != "" {
		notes = slices.Insert(notes, 0, result.Reason)
	}
	result.Reason = strings.Join(notes, "; ")
	result.Data.Repository, result.Reason, result.Captured = repository, shorten(result.Reason), result.Captured.UTC()
	result.Method = sitebackup.Method(shorten(string(result.Method)))
	v.VolumeResult = result
	if v.Block { // The volume may have grown since the run began.
		v.CapacityBytes = max(v.CapacityBytes, v.Data.Bytes)
	}
	return nil
}
