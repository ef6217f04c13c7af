package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestBackup_RecoversFromAFailedNodeAndADamagedPack(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.program = restictest.Program(t)
	first := f.await(f.create(ctx, false)).Backup.ID
	f.wantContents("complete pvc-data-1:1 site-1:1")

	f.job = func(context.Context) ([]sitebackup.VolumeResult, error) {
		return []sitebackup.VolumeResult{{Outcome: sitebackup.Saved, Data: sitebackup.Data{Snapshot: "missing"}}}, nil
	}
	s := f.await(f.create(ctx, false))
	f.wantContents("partial complete pvc-data-1:1 site-1:2")
	wantText(t, s.Backup.Problems, "shop/data was not backed up")
	wantText(t, f.reporter().warnings(), "shop/data is missing")
	wantEqual(t, "last good sets", [2]string{s.LastGoodSet, s.Volumes[0].LastGoodSet}, [2]string{first, first})

	var pack sitebackup.Object
	must(t, f.Store.List(ctx, "repositories/pvc-data-1/data", func(o sitebackup.Object) error {
		pack = o
		return nil
	}))
	f.put(pack.Name, strings.Repeat("x", int(pack.Bytes)))
	s = f.await(f.verify(ctx, "", false))
	f.wantContents("partial damaged pvc-data-1:1 site-1:2")
	wantText(t, s.Verify.Problems, "pvc-data-1 is damaged; it holds PVC shop/data")
	wantText(t, f.reporter().warnings(), "damaged: "+first)
	wantEqual(t, "last good sets", s.LastGoodSet+s.Volumes[0].LastGoodSet, "")

	f.job = nil
	f.await(f.create(ctx, false))
	set := f.wantContents("complete pvc-data-2:1 site-1:1")[0]
	wantEqual(t, "warnings", fmt.Sprint(f.reporter().warnings()), "[]")
	var password, content strings.Builder
	must(t, f.Restic("site-1").Dump(ctx, set.Site.Snapshot, "passwords/pvc-data-2", &password))
	repository := f.Restic("pvc-data-2")
	repository.Password = sitebackup.Secret(password.String())
	must(t, repository.Dump(ctx, set.Volumes[0].Data.Snapshot, sitebackup.BlockVolumePath, &content))
	wantEqual(t, "restored data", content.String(), set.ID)

	f.job = func(context.Context) ([]sitebackup.VolumeResult, error) {
		f.put("repositories/pvc-new-1/config", "config")
		return nil, sitebackup.ErrFull
	}
	wantText(t, f.await(f.create(ctx, false)).Backup.Error, "is full: add space")
	f.wantContents("complete pvc-data-2:1 site-1:1")
	must(t, f.delete(ctx, sitebackup.SetRequest{Set: sitebackup.LatestSet}))
	f.wantContents("site-1:0")
}

func TestBackup_StoppedRunLeavesNoSet(t *testing.T) {
	for want, stop := range map[string]func(*fixture) error{
		"cancelled": func(f *fixture) error {
			_, err := f.cancel(f.t.Context(), hostapi.None{})
			return err
		},
		"interrupted": func(f *fixture) error {
			f.resign()
			return f.runs.failUnfinished(f.t.Context())
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			f, started := newFixtureWithoutRestic(t), make(chan struct{})
			f.job = func(ctx context.Context) ([]sitebackup.VolumeResult, error) {
				close(started)
				<-ctx.Done()
				return nil, ctx.Err()
			}
			run, err := f.create(t.Context(), false)
			must(t, err)
			<-started
			wantText(t, f.delete(t.Context(), sitebackup.SetRequest{Set: "x"}), "a backup is under way")
			must(t, stop(f))
			// A late progress report must not revive the run.
			s := f.await(run, f.runs.save(t.Context(), f.runs.Destination(), operation.Backup, run))
			wantText(t, s.Backup, want)
			wantEqual(t, "repeated", schedule{}.backupDue(s.State, time.Now().Add(minRetryDelay)), want == "interrupted")
			f.wantContents("site-1:0")
			_, err = os.Stat(stagingDir(f.config.StateDir))
			wantEqual(t, "the staged files are removed", errors.Is(err, fs.ErrNotExist), true)
		})
	}
}

func TestLead_ReportsAMissedBackupWithoutADisk(t *testing.T) {
	f := newFixture(t)
	f.openErr, f.config.BackupInterval = catalog.ErrNotInitialized, peer.Duration(time.Nanosecond)
	_, err := f.create(t.Context(), false)
	wantText(t, err, "controld backup init")
	wantEqual(t, "warnings after a refusal", len(f.reporter().warnings()), 0)
	var leading sync.WaitGroup
	t.Cleanup(leading.Wait)
	leading.Go(func() {
		if err := f.lead(t.Context()); err != nil {
			t.Error(err)
		}
	})
	poll.Until(t, time.Minute, "a warning", func() bool { return strings.Contains(fmt.Sprint(f.reporter().warnings()), "mount the disk") })
}

func TestRuns_RestoredClusterHasNoRunningBackup(t *testing.T) {
	runs := newFixture(t).runs
	_, err := runs.Begin(t.Context(), operation.Backup, "a", false)
	must(t, err)
	for cluster, want := range map[uint64]int{1: 1, 2: 0} {
		runs.ClusterID = func() uint64 { return cluster }
		got, err := runs.Source(operation.Backup)(t.Context())
		must(t, err)
		wantEqual(t, "operations", len(got), want)
	}
}

func TestRuns_InterruptedBackupIsRepeatedWithBackoff(t *testing.T) {
	runs, ctx := newFixture(t).runs, t.Context()
	dueAfter := func(runs Runs, delay time.Duration) bool {
		s, _, err := runs.state()
		must(t, err)
		return schedule{}.backupDue(s, s.Backup.Finished.Add(delay))
	}
	// The first run is the repetition of a partial set.
	must(t, runs.update(ctx, func(s *sitebackup.State) { s.BackupRetry = time.Now() }))
	for i := range 70 {
		_, err := runs.Begin(ctx, operation.Backup, fmt.Sprint(i), true)
		must(t, errors.Join(err, runs.failUnfinished(ctx)))
		delay := min(minRetryDelay<<min(i, 7), maxRetryDelay)
		wantEqual(t, fmt.Sprint("due just before and after ", delay), [2]bool{dueAfter(runs, delay-time.Second), dueAfter(runs, delay)}, [2]bool{false, true})
	}
	restored := runs
	restored.ClusterID = func() uint64 { return 2 }
	s, _, err := restored.state()
	must(t, err)
	wantEqual(t, "due in a restored cluster", schedule{}.backupDue(s, time.Now().Add(maxRetryDelay)), false)
	run, err := runs.Begin(ctx, operation.Backup, "last", false)
	must(t, errors.Join(err, runs.save(ctx, runs.Destination(), operation.Backup, finished(run, nil, nil))))
	wantEqual(t, "due after a finished backup", dueAfter(runs, maxRetryDelay), false)
}

func TestCancel_WithdrawsAPendingRepetition(t *testing.T) {
	for _, scheduled := range []bool{false, true} {
		for _, noticedByLeader := range []bool{false, true} {
			f, ctx, plan := newFixture(t), t.Context(), schedule{}
			if scheduled { // The interval began an hour ago.
				plan = schedule{backupInterval: 24 * time.Hour, timeOfDay: time.Duration(time.Now().Add(-time.Hour).UnixNano()) % (24 * time.Hour)}
			}
			must(t, f.runs.update(ctx, func(s *sitebackup.State) { plan.start(s, time.Now().Add(-2*time.Hour)) }))
			_, err := f.runs.Begin(ctx, operation.Backup, "interrupted", scheduled)
			must(t, err)
			if noticedByLeader {
				must(t, f.runs.failUnfinished(ctx))
			}
			for _, wantWithdrawn := range []bool{true, false} {
				result, err := f.cancel(ctx, hostapi.None{})
				must(t, errors.Join(err, f.runs.failUnfinished(ctx)))
				wantEqual(t, "result", result, sitebackup.CancelResult{RepetitionWithdrawn: wantWithdrawn})
			}
			s, _, err := f.runs.state()
			must(t, err)
			wantEqual(t, "phase", s.Backup.Phase, sitebackup.PhaseCancelled)
			wantEqual(t, "due", plan.backupDue(s, s.Backup.Finished.Add(maxRetryDelay)), false)
			wantEqual(t, "due on the next day", plan.backupDue(s, s.Backup.Finished.Add(24*time.Hour)), scheduled)
		}
	}
}

func TestCancel_OfAVerificationKeepsThePendingRepetition(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	_, err := f.runs.Begin(ctx, operation.Backup, "interrupted", false)
	must(t, errors.Join(err, f.runs.failUnfinished(ctx)))
	verification, err := f.tasks.acquire(ctx, operation.BackupVerify.Rule().Title)
	must(t, err)
	context.AfterFunc(verification.ctx, func() { verification.finish(errCancelled) })
	result, err := f.cancel(ctx, hostapi.None{})
	must(t, err)
	wantEqual(t, "result", result, sitebackup.CancelResult{Stopped: "a verification of the backups"})
	s, _, err := f.runs.state()
	must(t, err)
	wantEqual(t, "due", schedule{}.backupDue(s, s.Backup.Finished.Add(maxRetryDelay)), true)
}

func TestCancel_ReportsABackupThatSucceededAnyway(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	_, err := f.start(ctx, operation.Backup, false, func(context.Context, session) (string, work, error) {
		return "a", func(ctx context.Context, _ sitebackup.Run, _ *progress) ([]string, error) {
			<-ctx.Done()
			return []string{retentionProblem + ctx.Err().Error()}, nil
		}, nil
	})
	must(t, err)
	result, err := f.cancel(ctx, hostapi.None{})
	must(t, err)
	wantEqual(t, "result", result, sitebackup.CancelResult{Ended: "a backup"})
}

func TestCancel_StopsAScheduledBackupWhoseDestinationHangs(t *testing.T) {
	for _, step := range []string{"open", "list"} {
		f, hanging := newFixture(t), make(chan struct{})
		hangIn := func(ctx context.Context, name string) error {
			if name == step {
				close(hanging)
				<-ctx.Done()
			}
			return ctx.Err()
		}
		f.open = func(ctx context.Context, _ sitebackup.Access) (session, error) {
			return session{destination: f.settings.destination()}, hangIn(ctx, "open")
		}
		started := make(chan error, 1)
		go func() {
			_, err := f.start(t.Context(), operation.Backup, true, func(ctx context.Context, _ session) (string, work, error) {
				return "", nil, hangIn(ctx, "list")
			})
			started <- err
		}()
		<-hanging
		result, err := f.cancel(t.Context(), hostapi.None{})
		must(t, errors.Join(err, <-started))
		wantEqual(t, step+": stopped", result.Stopped, "a backup")
		s, _, err := f.runs.state()
		must(t, err)
		wantEqual(t, step+": phase", s.Backup.Phase, sitebackup.PhaseCancelled)
	}
}

func TestDelete_KeepsDataThatMayBeNeeded(t *testing.T) {
	f, ctx, request := newFixture(t), t.Context(), sitebackup.SetRequest{Set: "a"}
	must(t, f.WriteSet(ctx, sitebackup.Set{ID: "a"}))
	f.put("sets/b.json", "{")
	f.put("repositories/pvc-data-1/snapshots/1", "snapshot")
	f.pruning.RLock()
	wantText(t, f.delete(ctx, request), "a restore or `controld backup get` is reading")
	f.pruning.RUnlock()
	must(t, f.runs.Records.Write(ctx, map[string]any{sitebackup.RestoresPrefix + "shop/new": sitebackup.Restore{Set: "a"}}))
	wantText(t, f.delete(ctx, request), "has yet to be restored")
	f.wantContents("damaged complete pvc-data-1:1")
	must(t, f.runs.Records.Write(ctx, map[string]any{sitebackup.RestoresPrefix + "shop/new": nil}))
	wantText(t, f.delete(ctx, request), "controld backup delete b")
	f.wantContents("damaged pvc-data-1:1")
	must(t, f.delete(ctx, sitebackup.SetRequest{Set: "b"}))
	f.wantContents("")
}

func TestVerify_FindsAMissingSnapshot(t *testing.T) {
	f := newFixtureWithoutRestic(t)
	must(t, f.WriteSet(t.Context(), sitebackup.Set{ID: "a", Site: sitebackup.Data{Repository: "site-1", Snapshot: "1"}}))
	wantText(t, f.await(f.verify(t.Context(), "a", false)).Verify.Problems, "snapshot 1 is missing")
	f.wantContents("damaged site-1:0")
}

func TestMetrics_CountOnlyBackupsOfTheSamePVC(t *testing.T) {
	for uid, want := range map[string]float64{"data": 1000, "deleted": 0} {
		f := newFixture(t)
		saved := sitebackup.Volume{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}, UID: uid, VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Saved}}
		must(t, f.WriteSet(t.Context(), sitebackup.Set{ID: "a", Started: time.Unix(1000, 0).UTC(), Volumes: []sitebackup.Volume{saved}}))
		f.summary.refresh(t.Context())
		revision := f.runs.Records.Local.Revision()
		f.summary.refresh(t.Context())
		f.openErr = catalog.ErrNotInitialized
		f.summary.refresh(t.Context())
		wantEqual(t, "revision after the disk is detached", f.runs.Records.Local.Revision(), revision)
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(f.reporter())
		families, err := registry.Gather()
		must(t, err)
		got := map[string]float64{}
		for _, family := range families {
			got[family.GetName()] = family.Metric[0].Gauge.GetValue()
		}
		wantEqual(t, "metrics", len(got), 4)
		wantEqual(t, "the set's time", got["controld_backup_last_success_timestamp_seconds"], 1000)
		wantEqual(t, "the volume's time", got["controld_backup_volume_last_success_timestamp_seconds"], want)
	}
}

func TestBackup_SavesVolumesWithoutAnImageAndRetriesOnce(t *testing.T) {
	f := newFixture(t)
	f.program = restictest.Program(t)
	plan := schedule{backupInterval: 200 * 365 * 24 * time.Hour} // Only a retry can be due.
	for _, step := range []struct {
		name, missing string
		wantRetry     bool
	}{{"a new failure", "a", true}, {"the retry", "b", false}, {"a lasting failure", "b", false}} {
		f.missingSupply = []string{step.missing}
		s := f.await(f.create(t.Context(), true))
		f.wantContents("partial pvc-data-1:1 site-1:1")
		wantText(t, f.reporter().warnings(), supplyProblem+step.missing)
		wantEqual(t, "due at once after "+step.name, plan.backupDue(s.State, time.Now()), false)
		wantEqual(t, "due later after "+step.name, plan.backupDue(s.State, time.Now().Add(partialRetryDelay)), step.wantRetry)
	}
}
