package action

import (
	"context"
	"encoding/json"
	"fmt"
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
	r.recorder.WithHistory(func(h *history.History) {
		h.VolumeRestores = append(h.VolumeRestores, history.VolumeRestore{Pod: pod, BackupTaken: r.latestBackup.taken, ReadAt: time.Now(), Records: records})
	})
	return nil
}

func (r *Runner) deleteRestoredVolume(ctx context.Context, _ schedule.Step) error {
	return workload.DeleteRestoredVolume(ctx, r.driver, r.recorder)
}
