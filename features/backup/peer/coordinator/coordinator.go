package coordinator

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/onsite"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	progressInterval = 5 * time.Second
	storeTimeout     = 15 * time.Second
)

// session is an open destination.
type session struct {
	catalog.Catalog
	executor
	destination         string
	recoveryKeyOutdated bool
	handovers           int
	// copies is set for the on-site backups, and budget for a backup to them. reopen stays with the same primary copy.
	copies *access.Copies
	budget *onsite.Budget
	reopen opener
}

// opener opens the destination for writing.
type opener func(context.Context) (session, error)

// executor is the part of access.Session that runs restic, here or on a node.
type executor interface {
	Restic(repository string) restic.Repository
	RunJob(ctx context.Context, node string, job sitebackup.Job, progress func(sitebackup.Progress)) ([]sitebackup.VolumeResult, error)
}

// source is the cluster that is backed up.
type source interface {
	inventory(context.Context) (inventory, error)
	// nodesAndPods returns only the nodes and pods of the inventory, from caches.
	nodesAndPods() (inventory, error)
	// claimUID returns "" if the PVC does not exist.
	claimUID(context.Context, sitebackup.Claim) (string, error)
	// stageState writes the cluster snapshot and the supply to dir, and returns the items of the supply that lack a blob.
	stageState(ctx context.Context, dir string, withSupply bool) ([]string, error)
	// stageHosts writes the configuration files to dir, and returns the reason for each host that is missing.
	stageHosts(ctx context.Context, dir string) (map[string]string, error)
}

// coordinator runs the leader's tasks.
type coordinator struct {
	settings      settings
	stateDir      string
	version       string
	log           *slog.Logger
	runs          Runs
	members       func() []raftfsm.Member
	source        source
	summary       *summary
	open          func(context.Context, sitebackup.Access) (session, error)
	openForBackup opener
	// eraseReplacedCopies is access.Manager.EraseReplacedCopies.
	eraseReplacedCopies func(context.Context) error
	pruning             *sync.RWMutex
	pinning             sync.Mutex
	tasks               taskSlot

	holds    *Holds
	barriers barriers
	// attemptDelay is the pause before a volume's job is repeated.
	attemptDelay time.Duration
}

// work is the long part of a run. Its problems do not fail the run.
type work func(context.Context, sitebackup.Run, *progress) (problems []string, err error)

// start stores a run and executes it in the background. An error of prepare refuses a manual run. A scheduled run is
// stored as failed instead, so that the status reports it.
func (c *coordinator) start(ctx context.Context, kind operation.Kind, scheduled bool, prepare func(context.Context, session) (id string, w work, err error)) (run sitebackup.Run, err error) {
	var s session
	var failure error
	destination, open := c.settings.destination(), c.openForWriting
	if kind == operation.Backup && destination == sitebackup.OnSite {
		open = c.openForBackup
	}
	if !scheduled {
		if s, err = c.openAt(ctx, destination, open); err != nil {
			return run, err
		}
	}
	t, err := c.tasks.acquire(ctx, kind.Rule().Title)
	if err != nil {
		return run, err
	}
	go c.settings.stopOnChange(t, destination)
	if scheduled { // As part of the task, this can be cancelled.
		s, failure = c.openAt(t.ctx, destination, open)
	}
	var id string
	var w work
	if failure == nil {
		preparing, stop := context.WithCancel(t.ctx)
		defer stop()
		defer context.AfterFunc(ctx, stop)()
		id, w, failure = prepare(preparing, s)
	}
	if failure != nil {
		if !scheduled {
			failure = t.explain(failure)
			t.finish(failure)
			return run, failure
		}
		id = time.Now().UTC().Format(sitebackup.SetIDLayout)
		w = func(context.Context, sitebackup.Run, *progress) ([]string, error) { return nil, failure }
	}
	if run, err = c.runs.Begin(ctx, kind, id, scheduled); err != nil {
		t.finish(err)
		return run, err
	}
	go c.execute(t, kind, run, w, destination, s.Store)
	return run, nil
}

func (c *coordinator) openForWriting(ctx context.Context) (session, error) {
	return c.open(ctx, sitebackup.ReadWrite)
}

// openAt opens the given destination, if it is still the current one.
func (c *coordinator) openAt(ctx context.Context, destination string, open opener) (session, error) {
	if c.settings.destination() != destination {
		return session{}, errDestinationChanged
	}
	s, err := open(ctx)
	if err == nil && s.destination != destination {
		return session{}, errDestinationChanged
	}
	return s, err
}

// execute takes a nil store if the destination could not be opened.
func (c *coordinator) execute(t *task, kind operation.Kind, run sitebackup.Run, w work, destination string, store sitebackup.ObjectStore) {
	log, started, p := c.log.With("kind", kind, "id", run.ID), time.Now(), &progress{}
	log.Info("run started", "scheduled", run.Scheduled)
	reporting, stop := context.WithCancel(t.ctx)
	var reporter sync.WaitGroup
	reporter.Go(func() {
		for pause := time.Second; delay.Sleep(reporting, pause); pause = progressInterval {
			current := run
			current.Progress = p.total(time.Since(started))
			if store != nil {
				current.Progress = withWait(current.Progress, store.LongestWait())
			}
			_ = c.runs.save(reporting, destination, kind, current) // The next report replaces a lost one.
		}
	})
	problems, err := w(t.ctx, run, p)
	stop()
	reporter.Wait()
	err = t.explain(err)
	defer t.finish(err)
	run.Progress = p.total(time.Since(started))
	run = finished(run, problems, err)
	level := slog.LevelInfo
	if run.Error != "" || len(problems) > 0 {
		level = slog.LevelWarn
	}
	log.Log(t.ctx, level, "run ended", "phase", run.Phase, "error", run.Error, "problems", run.Problems, "took", time.Since(started))
	if errors.Is(err, errInterrupted) {
		return
	} // The next leader stores the result.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.ctx), storeTimeout)
	defer cancel()
	if err := c.runs.save(ctx, destination, kind, run); err != nil {
		log.Warn("cannot store the result of the run", "error", err)
	}
}

// cancel ends the running task. Unless that is a verification or a deletion, it also withdraws the repetition of a backup,
// and releases the held volumes.
func (c *coordinator) cancel(ctx context.Context, _ hostapi.None) (result sitebackup.CancelResult, _ error) {
	for {
		if t := c.tasks.running(); t != nil {
			t.cancel(errCancelled)
			if err := t.wait(ctx); err != nil {
				return result, err
			}
			if errors.Is(t.err, errCancelled) {
				result.Stopped = t.title
			} else {
				result.Ended = t.title
			}
			if t.title != operation.Backup.Rule().Title {
				return result, nil
			}
		}
		idle := false
		err := c.tasks.ifIdle(func() (err error) {
			idle = true
			ctx, cancel := context.WithTimeout(ctx, storeTimeout)
			defer cancel()
			if result.RepetitionWithdrawn, err = c.runs.withdrawRepetition(ctx); err != nil {
				return err
			}
			result.VolumesReleased, err = c.holds.releaseAll(ctx)
			return err
		})
		if idle {
			return result, err
		}
	}
}

func (c *coordinator) list(ctx context.Context) (sitebackup.SetList, error) {
	s, err := c.open(ctx, sitebackup.ReadOnly)
	if errors.Is(err, sitebackup.ErrNoOnSiteBackups) {
		return sitebackup.SetList{Sets: []sitebackup.SetInfo{}}, nil
	}
	if err != nil {
		return sitebackup.SetList{}, err
	}
	sets, err := s.Sets(ctx)
	return sitebackup.SetList{Sets: append([]sitebackup.SetInfo{}, sets...)}, err
}

// confirm checks that this peer may still write, and that nobody has changed the destination or exchanged its disk.
func (c *coordinator) confirm(ctx context.Context, s session) error {
	open := c.openForWriting
	if s.copies != nil {
		open = s.reopen
	}
	current, err := c.openAt(ctx, s.destination, open)
	if err != nil {
		return err
	}
	if current.Password != s.Password {
		return errors.New("the backup destination was replaced during the run: start it again")
	}
	if current.handovers != s.handovers { // Its prune may have deleted what this run has uploaded.
		return errors.New("another cluster has used the backup destination during the run: start it again")
	}
	return nil
}

// lead admits tasks, starts the scheduled ones and maintains the records until ctx ends.
func (c *coordinator) lead(ctx context.Context) error {
	if err := c.runs.Records.ReadIndex(ctx); err != nil {
		return err
	}
	if err := c.runs.failUnfinished(ctx); err != nil {
		return err
	}
	defer c.tasks.open(ctx)()
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { c.summary.maintain(ctx) })
	background.Go(func() {
		delay.Repeat(ctx, holdSweepInterval, func() { c.sweepHolds(ctx) })
	})
	for elected := time.Now(); ; {
		config, changed := c.settings()
		pause := 5 * time.Second
		if err := c.startDue(ctx, config, elected); err != nil && ctx.Err() == nil {
			c.log.Warn("cannot start the scheduled run; retrying", "error", err)
			pause = time.Minute
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(pause):
		}
	}
}

func (c *coordinator) startDue(ctx context.Context, config peer.Config, elected time.Time) error {
	plan := newSchedule(config)
	if !config.HasBackupDestination() {
		switch wanted := c.summary.wantsOnSite.Load(); {
		case wanted == nil: // The volumes are not known yet.
			return nil
		case !*wanted:
			plan = schedule{}
		}
	}
	// After a power-on, the nodes need time to start before a missed backup is made.
	notBefore := elected.Add(min(plan.backupInterval/10, 5*time.Minute))
	err := c.tasks.ifIdle(func() error {
		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		return errors.Join(c.runs.failUnfinished(ctx), c.runs.update(ctx, func(s *sitebackup.State) { plan.start(s, time.Now()) }))
	})
	if err != nil || c.tasks.running() != nil || time.Now().Before(notBefore) {
		return err
	}
	s, _, err := c.runs.state()
	switch {
	case err != nil:
	case plan.backupDue(s, time.Now()):
		_, err = c.create(ctx, true)
	case plan.verifyDue(s, time.Now()):
		_, err = c.verify(ctx, "", true)
	}
	return err
}
