package coordinator

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/records"
)

// Runs stores the current or last run of each kind, which is operation.Backup or operation.BackupVerify.
type Runs struct {
	Records    records.Store
	Operations *operations.Registry
	ClusterID  func() uint64
	// Destination names the current destination.
	Destination func() string
}

func newRuns(p *feature.Peer) Runs {
	return Runs{Records: p.Records, Operations: p.Operations, ClusterID: p.Raft.ClusterID, Destination: settings(p.CurrentConfig).destination}
}

var runKinds = []operation.Kind{operation.Backup, operation.BackupVerify}

var (
	errInterrupted       = errors.New("the run was interrupted by a change or restart of the leader: start it again")
	errBackupInterrupted = errors.New("the run was interrupted by a change or restart of the leader: the leader repeats it after at least five minutes, or you can run `controld backup create`")
)

func runOf(s *sitebackup.State, kind operation.Kind) **sitebackup.Run {
	if kind == operation.Backup {
		return &s.Backup
	}
	return &s.Verify
}

func isRunning(run *sitebackup.Run) bool { return run != nil && run.Phase == sitebackup.PhaseRunning }

func (r Runs) cluster() string { return fmt.Sprintf("%016x", r.ClusterID()) }

func (r Runs) state() (sitebackup.State, records.Version, error) { return r.stateAt(r.Destination()) }

// stateAt returns what the store says about a destination.
func (r Runs) stateAt(destination string) (s sitebackup.State, version records.Version, err error) {
	version, err = r.Records.Get(sitebackup.StateKey, &s)
	r.omitForeignRuns(&s)
	s.SwitchTo(destination)
	return s, version, err
}

// omitForeignRuns removes the runs of another cluster. After a restore, they describe the time of the snapshot, and the
// snapshot in a set always shows that set's backup as running.
func (r Runs) omitForeignRuns(s *sitebackup.State) {
	for _, kind := range runKinds {
		if run := runOf(s, kind); *run != nil && (*run).Cluster != r.cluster() {
			*run = nil
		}
	}
	if s.Backup == nil {
		s.BackupInterruptions = 0
	}
}

// update stores the state if change modifies it. change must replace a Run instead of modifying it.
func (r Runs) update(ctx context.Context, change func(*sitebackup.State)) error {
	return records.Update(ctx, r.Records, sitebackup.StateKey, func(s *sitebackup.State) (bool, error) {
		r.omitForeignRuns(s)
		before := *s
		s.SwitchTo(r.Destination())
		change(s)
		if before.Describes == "" && reflect.DeepEqual(*s, sitebackup.State{Describes: s.Describes}) {
			s.Describes = "" // A site without backups needs no record.
		}
		return !reflect.DeepEqual(before, *s), nil
	})
}

// updateAt is update for a finding about a destination. It drops the finding if another destination is the current one.
func (r Runs) updateAt(ctx context.Context, destination string, change func(*sitebackup.State)) error {
	return r.update(ctx, func(s *sitebackup.State) {
		if s.Describes == destination {
			change(s)
		}
	})
}

// Begin stores a new run unless another operation conflicts. The caller must have no other run of that kind.
func (r Runs) Begin(ctx context.Context, kind operation.Kind, id string, scheduled bool) (sitebackup.Run, error) {
	run := sitebackup.Run{ID: id, Cluster: r.cluster(), Scheduled: scheduled, Phase: sitebackup.PhaseRunning, Started: time.Now().UTC()}
	return run, r.Operations.Admit(ctx, kind, func(ctx context.Context) error {
		return r.update(ctx, func(s *sitebackup.State) {
			*runOf(s, kind) = &run
			if kind == operation.Backup {
				s.BackupRetry = time.Time{}
			}
		})
	})
}

// save stores a run's progress or result, unless another leader has ended the run.
// Success at a destination that is no longer the current one counts as a failure.
func (r Runs) save(ctx context.Context, destination string, kind operation.Kind, run sitebackup.Run) error {
	return r.update(ctx, func(s *sitebackup.State) {
		if run.Phase == sitebackup.PhaseSucceeded && s.Describes != destination {
			run.Phase, run.Error = sitebackup.PhaseFailed, errDestinationChanged.Error()
		}
		if stored := runOf(s, kind); isRunning(*stored) && (*stored).ID == run.ID {
			*stored = &run
			advanceSchedule(s, kind, run)
			if kind == operation.Backup && !isRunning(&run) {
				s.BackupInterruptions = 0
			}
		}
	})
}

// failUnfinished ends the stored runs. The leader calls it while it has no task.
func (r Runs) failUnfinished(ctx context.Context) error {
	return r.update(ctx, func(s *sitebackup.State) {
		if isRunning(s.Backup) {
			s.Backup = new(finished(*s.Backup, nil, errBackupInterrupted))
			s.BackupInterruptions++
		}
		if isRunning(s.Verify) {
			s.Verify = new(finished(*s.Verify, nil, errInterrupted))
		}
	})
}

// withdrawRepetition keeps the leader from repeating an interrupted or partial backup. The leader calls it while it has no task.
func (r Runs) withdrawRepetition(ctx context.Context) (wasPending bool, _ error) {
	if err := r.failUnfinished(ctx); err != nil { // A new leader may not have done that yet.
		return false, err
	}
	err := r.update(ctx, func(s *sitebackup.State) {
		wasPending = s.BackupInterruptions > 0 || !s.BackupRetry.IsZero()
		if s.BackupInterruptions > 0 {
			run := *s.Backup
			run.Phase, run.Error = sitebackup.PhaseCancelled, ""
			s.Backup = &run
			advanceSchedule(s, operation.Backup, run)
		}
		s.BackupInterruptions, s.BackupRetry = 0, time.Time{}
	})
	return wasPending, err
}

func finished(run sitebackup.Run, problems []string, err error) sitebackup.Run {
	const maxProblems = 50
	run.Phase, run.Finished, run.Progress.SecondsLeft = sitebackup.PhaseSucceeded, time.Now().UTC(), 0
	for _, problem := range problems[:min(len(problems), maxProblems)] {
		run.Problems = append(run.Problems, shorten(problem))
	}
	if len(problems) > maxProblems {
		run.Problems = append(run.Problems, fmt.Sprintf("there are %d more problems: see `controld backup list`", len(problems)-maxProblems))
	}
	if errors.Is(err, errCancelled) {
		run.Phase = sitebackup.PhaseCancelled
	} else if err != nil {
		run.Phase, run.Error = sitebackup.PhaseFailed, shorten(err.Error())
	}
	return run
}

// shorten limits a message for the store. It keeps the end, which has the next step.
func shorten(message string) string {
	const half = 600
	if len(message) <= 2*half {
		return message
	}
	return strings.ToValidUTF8(message[:half]+" ... "+message[len(message)-half:], "")
}

// Source lists the unfinished run of a kind.
func (r Runs) Source(kind operation.Kind) operations.Source {
	return func(context.Context) ([]operation.Status, error) {
		s, _, err := r.state()
		run := *runOf(&s, kind)
		if err != nil || !isRunning(run) {
			return nil, err
		}
		return []operation.Status{{Kind: kind, State: operation.Running, Progress: describeProgress(run.Progress), Cancel: "controld backup cancel"}}, nil
	}
}
