package action

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

// archiveSnapshotPath has the snapshot from which the archive's namespace is restored.
const archiveSnapshotPath = "/root/chaos-archive.db"

// deletedVolumes describes the archive's volumes that a step deletes.
type deletedVolumes struct {
	pods   []string
	claims []*corev1.PersistentVolumeClaim // of each pod, as before the deletion
}

func (r *Runner) deleteNamespace(ctx context.Context, step schedule.Step) error {
	if step.Argument == schedule.UndoneByRestore {
		if err := r.takeSnapshot(ctx, step); err != nil {
			return err
		}
	} else if err := r.driver.RetryShell(ctx, step.Host, saveSnapshotScript(archiveSnapshotPath)); err != nil {
		return err
	}
	return r.deleteVolumes(ctx, step, workload.ArchivePods, func(ctx context.Context) error {
		return workload.DeleteArchiveNamespace(ctx, r.driver, r.recorder, r.deleted.claims)
	})
}

func (r *Runner) deleteClaim(ctx context.Context, step schedule.Step) error {
	return r.deleteVolumes(ctx, step, workload.ArchivePods[len(workload.ArchivePods)-1:], func(ctx context.Context) error {
		return workload.DeleteLastArchiveClaim(ctx, r.driver, r.recorder, r.deleted.claims[0])
	})
}

// deleteVolumes calls remove, which deletes the PVCs of the given archive pods, at the time that the step asks for.
func (r *Runner) deleteVolumes(ctx context.Context, step schedule.Step, pods []string, remove func(context.Context) error) error {
	r.deleted = deletedVolumes{pods: pods, claims: make([]*corev1.PersistentVolumeClaim, len(pods))}
	for i, pod := range pods {
		err := driver.Retry(ctx, func(ctx context.Context) (err error) {
			r.deleted.claims[i], err = workload.ArchiveClaim(ctx, r.driver, pod)
			return err
		})
		if err != nil {
			return err
		}
	}
	if step.Argument != schedule.DuringBackup {
		return remove(ctx)
	}
	id, err := r.duringBackup(ctx, step, remove)
	// If an accident made the step repeat the backup, the volumes may be in a partial set, which retention may have removed.
	if err != nil || id != r.latestBackup.id {
		return err
	}
	for _, pod := range pods {
		if err := r.readArchiveFromBackup(ctx, pod); err != nil {
			return err
		}
	}
	return nil
}

// bringBackNamespace does not wait for the PersistentVolumes to go, so a restore also meets volumes on their way to the trash.
func (r *Runner) bringBackNamespace(ctx context.Context, step schedule.Step) error {
	if step.Argument == schedule.UndoneByRestore {
		// The restore is a step of its own in the history, because it affects the whole site.
		if err := r.runStepWith(ctx, schedule.Step{Action: "restore"}, actionHandler{start: (*Runner).restoreSnapshot}); err != nil {
			return err
		}
		return workload.ReadUndeletedVolumes(ctx, r.driver, r.recorder, r.deleted.pods)
	}
	warned, err := r.restoreNamespace(ctx, step.Host)
	if err != nil {
		return err
	}
	if warned { // A PVC stays Pending if the trash of its node cannot be read, and the warning asks for this command.
		for i := range r.deleted.pods {
			if err := r.undelete(ctx, step.Host, i); err != nil {
				return err
			}
		}
	}
	return workload.ReadUndeletedVolumes(ctx, r.driver, r.recorder, r.deleted.pods)
}

// restoreNamespace reports whether an attempt ended with warnings. Like a failure, they need another step that explains
// them, and the restore is repeated.
func (r *Runner) restoreNamespace(ctx context.Context, host int) (warned bool, _ error) {
	command := fmt.Sprintf("controld snapshot restore %s --namespace %s --yes", archiveSnapshotPath, workload.ArchiveNamespace)
	err := driver.RetryCommand(ctx, func(ctx context.Context) error {
		code, out, err := r.driver.ExitCode(ctx, host, command)
		if err != nil || code == 0 {
			return err
		}
		warned = warned || code == 2
		return fmt.Errorf("%s exits %d: %s", command, code, out)
	})
	return warned, err
}

// bringBackClaim waits for the volume to reach the trash, because the command refuses one that a backup still holds.
func (r *Runner) bringBackClaim(ctx context.Context, step schedule.Step) error {
	if err := workload.AwaitVolumeDeletion(ctx, r.driver, r.deleted.claims[0].Spec.VolumeName); err != nil {
		return err
	}
	if err := r.undelete(ctx, step.Host, 0); err != nil {
		return err
	}
	if err := workload.ScaleArchive(ctx, r.driver, len(workload.ArchivePods)); err != nil {
		return err
	}
	return workload.ReadUndeletedVolumes(ctx, r.driver, r.recorder, r.deleted.pods)
}

// undelete brings back the PVC with the given index in r.deleted. Each attempt uses the next peer.
func (r *Runner) undelete(ctx context.Context, host, index int) error {
	deleted := r.deleted.claims[index]
	command := fmt.Sprintf("controld volume undelete %s -n %s", deleted.Name, deleted.Namespace)
	peer, flags := host, ""
	return driver.RetryCommand(ctx, func(ctx context.Context) error {
		// The cluster may have bound the PVC after a restore or an interrupted attempt.
		claim, err := workload.ArchiveClaim(ctx, r.driver, r.deleted.pods[index])
		if err == nil && claim.Status.Phase == corev1.ClaimBound {
			return nil
		}
		err = r.driver.Shell(ctx, peer, command+flags)
		// While any node is down, the command asks for the volume's name.
		peer, flags = peer%r.driver.Peers+1, " --volume "+deleted.Spec.VolumeName
		return err
	})
}
