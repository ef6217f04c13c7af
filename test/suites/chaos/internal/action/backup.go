package action

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

// backupSet is a complete backup set.
type backupSet struct {
	id    string
	taken history.Interval
}

// backUp repeats a backup that an accident has left failed or partial, and then reads all sets back.
func (r *Runner) backUp(ctx context.Context, step schedule.Step) error {
	err := driver.RetryCommand(ctx, func(ctx context.Context) error {
		began := time.Now()
		out, err := r.driver.Sh(ctx, step.Host, "controld backup create -o json")
		if err != nil {
			return err
		}
		var set struct{ ID, State string }
		if json.Unmarshal([]byte(out), &set) != nil || set.State != "complete" {
			return fmt.Errorf("%w, because the backup succeeded without a complete set: %s", driver.ErrFinal, out)
		}
		r.latestBackup = backupSet{set.ID, history.Since(began)}
		return nil
	})
	if err != nil {
		return err
	}
	return driver.RetryCommand(ctx, func(ctx context.Context) error {
		code, out, err := r.driver.ExitCode(ctx, step.Host, "controld backup verify")
		switch {
		case err != nil || code == 0:
			return err
		case code == 2:
			return fmt.Errorf("%w, because no accident may damage a backup: %s", driver.ErrFinal, out)
		}
		return fmt.Errorf("controld backup verify exits %d: %s", code, out)
	})
}

// backupPollInterval is short, so that most of a backup is left once it has been seen running.
const backupPollInterval = 200 * time.Millisecond

// duringBackup calls f as soon as a backup runs, and returns that backup's ID when both f and backUp have ended.
func (r *Runner) duringBackup(ctx context.Context, step schedule.Step, f func(context.Context) error) (id string, _ error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var backup sync.WaitGroup
	// An accident can hide a whole backup from the status of the step's host.
	for range 3 {
		began := time.Now()
		running, ended := context.WithCancel(ctx)
		backup.Go(func() {
			defer ended()
			if err := r.backUp(ctx, step); err != nil {
				fail(err)
			}
		})
		for id == "" && driver.Wait(running, backupPollInterval) {
			id = r.runningBackup(running, step.Host, began)
		}
		if id != "" {
			driver.Logf("backup %s is running", id)
			if err := f(ctx); err != nil {
				fail(err)
			}
		}
		backup.Wait()
		if id != "" || ctx.Err() != nil {
			return id, context.Cause(ctx)
		}
	}
	return "", errors.New("three backups have ended, and controld backup status never showed one as running")
}

// runningBackup returns the ID of a running backup that is newer than since. It is empty if the peer shows none, or fails.
func (r *Runner) runningBackup(ctx context.Context, peer int, since time.Time) string {
	var status struct {
		Backup struct {
			ID, Phase string
			Started   time.Time
		}
	}
	// The exit code may report the problems of the previous set.
	out, err := r.driver.Sh(ctx, peer, "timeout 20 controld backup status -o json || [ $? = 2 ]")
	if err != nil || json.Unmarshal([]byte(out), &status) != nil || status.Backup.Phase != "running" || status.Backup.Started.Before(since) {
		return ""
	}
	return status.Backup.ID
}

// readArchiveFromBackup records what the latest set has of an archive pod's volume.
func (r *Runner) readArchiveFromBackup(ctx context.Context, pod string) error {
	text, err := r.driver.RetryOnPeers(ctx, fmt.Sprintf("controld backup get %s /records -n %s --pvc %s -o -", r.latestBackup.id, workload.ArchiveNamespace, workload.ClaimOf(pod)))
	if err != nil {
		return err
	}
	r.recordVolumeRestore(pod, workload.ParseVolumeRecords(text))
	return nil
}

func (r *Runner) recordVolumeRestore(pod string, records []history.VolumeRecord) {
	r.recorder.WithHistory(func(h *history.History) {
		h.VolumeRestores = append(h.VolumeRestores, history.VolumeRestore{Pod: pod, BackupTaken: r.latestBackup.taken, ReadAt: time.Now(), Records: records})
	})
}

// restoreVolume restores a ledger volume from the latest set to the step's host, and records what the copy contains.
func (r *Runner) restoreVolume(ctx context.Context, step schedule.Step) error {
	pod, attempts := fmt.Sprintf("ledger-%d", step.Host-1), 0
	command := fmt.Sprintf("controld backup restore %s -n %s --pvc data-%s --to %s --node %s --wait --yes",
		r.latestBackup.id, driver.Namespace, pod, workload.RestoredName, r.driver.Host(step.Host))
	err := driver.RetryCommand(ctx, func(ctx context.Context) error {
		// The cluster may have finished the restore after an accident ended an earlier attempt.
		if attempts++; attempts > 1 {
			if volume, err := workload.RestoredVolume(ctx, r.driver); err == nil && volume != "" {
				return nil
			}
		}
		return r.driver.Shell(ctx, (step.Host+attempts)%r.driver.Peers+1, command)
	})
	if err != nil {
		return err
	}
	records, err := workload.ReadRestoredVolume(ctx, r.driver, step.Host)
	if err != nil {
		return err
	}
	r.recordVolumeRestore(pod, records)
	return nil
}

func (r *Runner) deleteRestoredVolume(ctx context.Context, _ schedule.Step) error {
	return workload.DeleteRestoredVolume(ctx, r.driver, r.recorder)
}
