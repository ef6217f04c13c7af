package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/transfer"
)

const releaseTimeout = 5 * time.Minute

// backup is one backup job.
type backup struct {
	job           sitebackup.BackupJob
	cfg           Config
	driver        sitebackup.VolumeDriver
	gateway       *gatewayClient
	hooks         *hookRunner
	progress      *progressTracker
	parents       *parentSnapshots
	cleanupFailed func(error)
}

func (b backup) run(ctx context.Context) ([]sitebackup.VolumeResult, error) {
	if err := b.initRepositories(ctx); err != nil {
		return nil, err
	}
	cgroups, err := b.podCgroups()
	if err != nil {
		return nil, err
	}
	hooks := b.newHooks()
	capture, err := b.capture(ctx, cgroups, hooks)
	if err != nil {
		_ = hooks.runPost(ctx) // A failure is also an event of the pod.
		return nil, err
	}
	defer b.release(ctx, capture)
	for i, volume := range b.job.Volumes {
		b.progress.update(volume.Handle, sitebackup.Progress{TotalBytes: capture.Views[i].Bytes})
	}

	// Live volumes are read before the post hooks, which may delete a dump or resume writing.
	results := make([]sitebackup.VolumeResult, len(b.job.Volumes))
	uploadLive := func() error {
		if err := b.checkLatePods(ctx, cgroups, capture.Views); err != nil {
			return err
		}
		return b.uploadVolumes(ctx, capture, results, true)
	}
	uploadErr := uploadLive()
	b.progress.setStep("running the post hooks")
	postErr := hooks.runPost(ctx) // They also run after a failure, to undo the pre hooks.
	if err := cmp.Or(uploadErr, postErr); err != nil {
		return nil, err
	}
	if err := b.uploadVolumes(ctx, capture, results, false); err != nil {
		return nil, err
	}
	for i := range results {
		results[i].Reason = cmp.Or(results[i].Reason, strings.Join(hooks.warnings, "; "))
	}
	return results, nil
}

func (b backup) initRepositories(ctx context.Context) error {
	for _, volume := range b.job.Volumes {
		if !volume.Init {
			continue
		}
		b.progress.setStep("creating the repository of " + volume.Key())
		if err := b.gateway.repository(volume.Repository, volume.Password).Init(ctx); err != nil {
			return fmt.Errorf("create the repository of %s: %w", volume.Key(), err)
		}
	}
	return nil
}

func (b backup) capture(ctx context.Context, cgroups []string, hooks *jobHooks) (sitebackup.Capture, error) {
	const step = "capturing the volumes"
	request := sitebackup.CaptureRequest{Cgroups: cgroups, FreezeTimeout: b.job.FreezeTimeout, BeforeFreeze: func(ctx context.Context) error {
		b.progress.setStep("running the pre hooks")
		defer b.progress.setStep(step)
		pods, err := b.pods(ctx)
		if err != nil {
			return err
		}
		return hooks.runPre(ctx, pods)
	}}
	request.AfterThaw = func() {
		b.progress.setStep("running the post hooks")
		defer b.progress.setStep(step)
		_ = hooks.runPost(ctx) // The next call returns the error.
	}
	for _, volume := range b.job.Volumes {
		request.Volumes = append(request.Volumes, volume.CaptureVolume)
	}
	b.progress.setStep(step)
	return b.driver.Capture(ctx, request)
}

func (b backup) release(ctx context.Context, capture sitebackup.Capture) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	if err := capture.Release(ctx); err != nil {
		b.cleanupFailed(err)
	}
}

// uploadVolumes sets the results of either the live volumes or the others. It fails only if no further upload can succeed.
func (b backup) uploadVolumes(ctx context.Context, capture sitebackup.Capture, results []sitebackup.VolumeResult, live bool) error {
	for i, volume := range b.job.Volumes {
		view := capture.Views[i]
		if (view.Method == sitebackup.MethodLive) != live {
			continue
		}
		b.progress.setStep("backing up " + volume.Key())
		data, footprint, err := b.upload(ctx, volume, view, capture)
		switch err = b.hideFileNames(volume, err); {
		case err == nil:
			data.Repository = volume.Repository
			results[i] = sitebackup.VolumeResult{
				Outcome: sitebackup.Saved, Method: view.Method, Captured: capture.Time, PauseSeconds: capture.Pause.Seconds(),
				Data: data, Footprint: footprint,
			}
		case ctx.Err() != nil || errors.Is(err, sitebackup.ErrFull):
			return fmt.Errorf("back up %s: %w", volume.Key(), err)
		default:
			results[i] = sitebackup.VolumeResult{Outcome: sitebackup.Failed, Reason: err.Error()}
		}
		b.progress.finish(volume.Handle, results[i].Data.Bytes)
	}
	return nil
}

// hideFileNames moves the names of a volume's files from an error to the journal, because a set's manifest has the error
// without encryption.
func (b backup) hideFileNames(volume sitebackup.BackupVolume, err error) error {
	failure, ok := errors.AsType[*transfer.Error](err)
	if !ok || !failure.HasNames {
		return err
	}
	b.cfg.Node.Log.Warn("cannot back up a volume", "pvc", volume.Key(), "err", err)
	return fmt.Errorf("restic cannot save the volume (%s): `journalctl -u noded` on node %s has the details and the names of the files",
		cmp.Or(strings.Join(failure.Causes, ", "), "no known cause"), b.cfg.Node.Name)
}

func (b backup) upload(ctx context.Context, volume sitebackup.BackupVolume, view sitebackup.View, capture sitebackup.Capture,
) (sitebackup.Data, sitebackup.Footprint, error) {
	repository := b.gateway.repository(volume.Repository, volume.Password)
	repository.Progress = func(p sitebackup.Progress) { b.progress.update(volume.Handle, p) }
	options := restic.VolumeOptions{Tag: b.job.Set, Parent: b.parents.find(volume.Parent, view), Live: view.Method == sitebackup.MethodLive}
	data, footprint, err := transfer.Backup(ctx, repository, view, options)
	if view.Check != nil && ctx.Err() == nil && !errors.Is(err, sitebackup.ErrFull) {
		if lost := view.Check(ctx); lost != nil {
			return sitebackup.Data{}, sitebackup.Footprint{}, lost
		}
	}
	if err == nil {
		b.parents.replace(volume.Parent, restic.Parent{Snapshot: data.Snapshot, From: capture.Time, To: capture.Time.Add(capture.Pause)}, view)
	}
	return data, footprint, err
}
