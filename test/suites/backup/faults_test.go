//go:build cluster

package backup

import (
	"slices"
	"sync/atomic"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	sb "github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func (s site) damagePack(t *testing.T, d destination) {
	s.writeRandom(t, 1)
	earlier := d.packs(t)
	set := s.backUp(t)
	s.operator.Run(t, "controld backup verify "+set.ID)
	packs, largest := d.packs(t), ""
	for name, size := range packs {
		if earlier[name] == 0 && size > packs[largest] {
			largest = name
		}
	}
	if largest == "" {
		t.Fatalf("got the packs %v, want a new one", packs)
	}
	d.damage(t, largest)

	expectExit(t, start(t, s.operator, "timeout 300 controld backup verify")(), 2, "")
	if got := s.sets(t)[0]; got.ID != set.ID || got.State != sb.Damaged {
		t.Fatalf("got %+v, want set %s to be damaged", got, set.ID)
	}
	s.awaitWarning(t, health.BackupDamaged, "")
	s.awaitStatus(t, "the damaged set is not the last good one", func(got sb.Status) bool { return got.LastGoodSet != set.ID })

	// The file is unchanged, so a backup that reused the damaged pack would fail the verification.
	s.operator.Run(t, "controld backup verify "+s.backUp(t).ID)
	for _, set := range s.sets(t) {
		if set.State == sb.Damaged {
			s.operator.Run(t, "controld backup delete --yes "+set.ID)
		}
	}
	s.awaitCleared(t, health.BackupDamaged)
}

func (s site) fillDestination(t *testing.T, d destination) {
	s.writeRandom(t, 8)
	before, free := s.setIDs(t), d.fill(t)
	expectExit(t, start(t, s.operator, createCommand)(), 1, "is full")
	s.expectSets(t, before)
	s.awaitWarning(t, health.BackupFailing, "is full")
	free()
	s.expectRecovery(t)
}

func (s site) killLeader(t *testing.T, _ destination) {
	leader, before := s.Leader(t), s.setIDs(t)
	s.operator = s.Host(leader.Number%len(s.Peers()) + 1)
	wait := s.startSlowBackup(t)
	leader.Run(t, "systemctl kill --signal KILL controld")
	expectExit(t, wait(), 1, "interrupted")
	s.AwaitHealthy(t)
	s.expectSets(t, before)
	s.expectRecovery(t)
}

func (s site) killNoded(t *testing.T, _ destination) {
	wait := s.startSlowBackup(t)
	s.worker.Run(t, "systemctl kill --kill-whom main --signal KILL noded")
	s.expectPartialSet(t, wait(), writerPVC)
	s.expectRecovery(t)
}

func (s site) cutWorkerPower(t *testing.T, _ destination) {
	wait := s.startSlowBackup(t)
	t.Cleanup(func() { s.worker.Start(t) })
	s.worker.Kill(t)
	s.expectPartialSet(t, wait(), writerPVC)
	s.worker.Start(t)
	s.expectRecovery(t)
}

func (s site) killNodedDuringFreeze(t *testing.T, _ destination) {
	s.deploy(t, "hooks")
	mount := s.mountPoint(t, "hooks", "data-hooks-0")
	killer := start(t, s.worker, "python3 /srv/files/kill_during_freeze.py "+mount)
	s.worker.Await(t, "test -e "+mount+"/hold")
	backup := start(t, s.operator, createCommand)
	expectExit(t, killer(), 0, "thawed")
	s.expectPartialSet(t, backup(), hooksPVC)
	s.operator.AwaitEqual(t, hookCalls, "pre\npost")
	s.expectRecovery(t)
}

func (s site) cancelBackup(t *testing.T, _ destination) {
	before, wait := s.setIDs(t), s.startSlowBackup(t)
	s.Host(2).ExpectFailure(t, createCommand, "under way")
	s.Host(3).Run(t, "controld backup cancel", "Cancelled a backup.")
	expectExit(t, wait(), 1, "cancelled")
	s.expectSets(t, before)
	s.expectRecovery(t)
}

// deleteDuringBackup deletes a namespace whose volume waits for its turn behind the writer's.
func (s site) deleteDuringBackup(t *testing.T, _ destination) {
	s.deploy(t, "hooks")
	wait := s.startSlowBackup(t)
	s.deleteNamespace(t, "hooks")
	expectExit(t, wait(), 0, "")
	expectVolume(t, s.sets(t)[0], hooksPVC, sb.Saved)
}

// startSlowBackup returns while the worker uploads the writer's volume.
func (s site) startSlowBackup(t *testing.T) func() testbed.Result {
	t.Helper()
	s.writeRandom(t, slowMiB)
	wait := start(t, s.operator, createCommand)
	var ended atomic.Bool
	go func() { wait(); ended.Store(true) }()
	s.awaitStatus(t, "the backup reports progress", func(got sb.Status) bool {
		return ended.Load() || got.Backup != nil && got.Backup.Phase == sb.PhaseRunning && got.Backup.Progress.Bytes > 1<<20
	})
	if ended.Load() {
		t.Fatalf("the backup ended before it could be interrupted: %+v", wait())
	}
	return wait
}

func (s site) expectSets(t *testing.T, want []string) {
	t.Helper()
	if got := s.setIDs(t); !slices.Equal(got, want) {
		t.Fatalf("got the sets %v, want %v", got, want)
	}
}

// expectPartialSet checks that the command, the list and the status all report a PVC whose backup has failed.
func (s site) expectPartialSet(t *testing.T, result testbed.Result, pvc string) sb.Volume {
	t.Helper()
	expectExit(t, result, 2, "")
	set := s.sets(t)[0]
	volume := expectVolume(t, set, pvc, sb.Failed)
	status := decode[sb.Status](t, s.operator, "controld backup status -o json")
	if set.State != sb.Partial || volume.Reason == "" || status.LastGoodSet == set.ID {
		t.Fatalf("got %+v and the last good set %q, want a partial set with a reason that does not count as good", set, status.LastGoodSet)
	}
	s.awaitWarning(t, health.BackupVolumeLeftOut, pvc)
	return volume
}

// expectRecovery checks that nothing stays frozen or running after a failed backup, and that the next one succeeds.
func (s site) expectRecovery(t *testing.T) {
	t.Helper()
	s.awaitWrites(t)
	s.AwaitHealthy(t)
	s.worker.Await(t, "! pgrep -ax restic")
	s.writeRandom(t, 1)
	expectVolume(t, s.backUp(t), writerPVC, sb.Saved)
	s.awaitCleared(t, health.BackupFailing, health.BackupVolumeLeftOut)
}
