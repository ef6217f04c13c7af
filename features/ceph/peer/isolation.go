package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// Only 0.2.0 makes volumes share a namespace, so a cluster without any is rarely checked.
	exposedInterval, isolatedInterval = time.Minute, time.Hour
	// migrationRetryDelay keeps a copy that always fails from loading Ceph permanently.
	migrationRetryDelay = 15 * time.Minute
	surveyTimeout       = 10 * time.Minute
)

// These continue a warning about an exposed volume.
const (
	stateWaiting = "the leader will copy it to a namespace of its own"
	stateCopying = "the leader is copying it to a namespace of its own, and starts again if a pod uses it meanwhile"
	stateInUse   = "the leader copies it to a namespace of its own when it is unused: stop its pods once, until this warning ends"
)

// isolator migrates the shared volumes that have the RADOS namespace of another, one at a time.
type isolator struct {
	provisioner *Provisioner
	rollback    *rollbackGuard
	// allowed returns an error if a peer may run 0.2.0.
	allowed  func(context.Context) error
	failures map[string]migrationFailure
}

type migrationFailure struct {
	err error
	at  time.Time
}

// isolateVolumes runs until ctx ends.
func (a attacher) isolateVolumes(ctx context.Context) {
	i := isolator{provisioner: a.Provisioner, rollback: a.rollback, allowed: a.checkMayMigrate, failures: map[string]migrationFailure{}}
	for failures := 0; ; {
		isolated, err := a.isolateIfOwner(ctx, i)
		if err == nil {
			failures = 0
		} else if failures++; failures%30 == 2 && ctx.Err() == nil {
			a.Log.Warn("cannot check or isolate the shared volumes; retrying", "err", err)
		}
		interval := exposedInterval
		if isolated {
			interval = isolatedInterval
		}
		if !delay.Sleep(ctx, interval) {
			return
		}
	}
}

func (a attacher) isolateIfOwner(ctx context.Context, i isolator) (isolated bool, _ error) {
	c, err := a.connection()
	if errors.Is(err, errNotConnected) {
		return false, i.rollback.releaseAll(ctx)
	}
	if err != nil || c.FileSystem == "" || c.MonitorKey != "" {
		return false, err
	}
	c.callTimeout = attacherTimeout
	owns, err := a.ownsCeph(ctx, c)
	if err != nil {
		return false, err
	}
	if !owns {
		return false, i.rollback.releaseAll(ctx)
	}
	return i.run(ctx, c)
}

// checkMayMigrate returns an error if a peer may run a release that would attach a volume during its migration.
func (m *Manager) checkMayMigrate(ctx context.Context) error {
	if err := m.Operations.Check(ctx, operation.StorageChange); err != nil {
		return err
	}
	members := m.Raft.Members()
	for _, member := range members {
		if member.Version != members[0].Version {
			return fmt.Errorf("the peers %s and %s run different releases: upgrade all peers", members[0].Name, member.Name)
		}
	}
	return nil
}

// run migrates all exposed volumes that it can, and reports whether nothing is left to do.
func (i isolator) run(ctx context.Context, c connection) (isolated bool, _ error) {
	// A volume whose leftovers cannot be removed must not hold up the others, or the status.
	unfinished, finishErr := i.finishInterrupted(ctx, c)
	for {
		exposed, err := i.findExposed(ctx, c)
		if err != nil {
			return false, errors.Join(finishErr, err)
		}
		states := map[string]string{}
		for _, volume := range exposed {
			states[volume] = stateWaiting
		}
		migrated := false
		for _, volume := range exposed {
			if migrated = !unfinished[volume] && i.migrate(ctx, c, volume, states); migrated {
				break // Its source may no longer be exposed.
			}
		}
		if !migrated {
			err := errors.Join(finishErr, publishStates(ctx, c, states))
			return len(exposed) == 0 && err == nil, err
		}
	}
}

// finishInterrupted returns the volumes for which it has failed.
func (i isolator) finishInterrupted(ctx context.Context, c connection) (unfinished map[string]bool, _ error) {
	volumes, err := c.fileSystem().MigratingVolumes(ctx)
	if err != nil {
		return nil, err
	}
	switching, err := i.rollback.volumes()
	if err != nil {
		return nil, err
	}
	unfinished = map[string]bool{}
	var failures []error
	for _, volume := range slices.Compact(slices.Concat(switching, volumes)) { // Those volumes may have no directory.
		err := i.provisioner.runIfIdle(ctx, volume, func(ctx context.Context) error { return i.finish(ctx, c, volume) })
		if err != nil {
			unfinished[volume], failures = true, append(failures, err)
		}
	}
	return unfinished, errors.Join(failures...)
}

// finish allows a rollback before it removes the old files, which can take long.
func (i isolator) finish(ctx context.Context, c connection, volume string) error {
	if err := i.rollback.release(ctx, volume, func() error { return c.fileSystem().SettleMigrations(ctx, volume) }); err != nil {
		return err
	}
	return c.fileSystem().FinishMigrations(ctx, volume)
}

// findExposed also restores a location that a deposed leader has overwritten, so that attachments need no manager again.
func (i isolator) findExposed(ctx context.Context, c connection) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	survey, err := c.fileSystem().Survey(ctx)
	if err != nil {
		return nil, err
	}
	records, err := c.client().VolumeRecords(ctx, "")
	if err != nil {
		return nil, err
	}
	for volume, record := range records {
		if record.Location != nil || len(record.FormerNamespaces) == 0 || survey[volume].Current == "" {
			continue
		}
		err := i.provisioner.runIfIdle(ctx, volume, func(ctx context.Context) error { return c.fileSystem().RecordLocation(ctx, volume) })
		if err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(survey.Exposed(), func(volume string) bool {
		_, isVolume := records[volume]
		return !isVolume
	}), nil
}

// migrate reports whether it has moved a volume, and otherwise puts the reason in states.
func (i isolator) migrate(ctx context.Context, c connection, volume string, states map[string]string) bool {
	failure, failed := i.failures[volume]
	if !failed || time.Since(failure.at) > migrationRetryDelay {
		failure = migrationFailure{err: i.attempt(ctx, c, volume, states), at: time.Now()}
	}
	delete(i.failures, volume)
	switch err := failure.err; {
	case err == nil:
		return true
	case errors.Is(err, ceph.ErrInUse):
		states[volume] = stateInUse
	case errors.Is(err, errChanging), errors.Is(err, context.Canceled):
		states[volume] = stateWaiting
	default:
		states[volume] = fmt.Sprintf("the leader cannot copy it to a namespace of its own yet, and will try again: %.500s", err)
		i.failures[volume] = failure
	}
	return false
}

func (i isolator) attempt(ctx context.Context, c connection, volume string, states map[string]string) error {
	hooks := ceph.MigrationHooks{
		BeforeCopy: func(ctx context.Context) error {
			if err := i.allowed(ctx); err != nil {
				return err
			}
			states[volume] = stateCopying
			return publishStates(ctx, c, states)
		},
		BeforeSwitch: func(ctx context.Context) error {
			if err := i.rollback.hold(ctx, volume); err != nil {
				return err
			}
			return i.allowed(ctx)
		},
	}
	return i.provisioner.runIfIdle(ctx, volume, func(ctx context.Context) error {
		err := c.fileSystem().Migrate(ctx, volume, hooks)
		return errors.Join(err, i.finish(ctx, c, volume))
	})
}

func publishStates(ctx context.Context, c connection, states map[string]string) error {
	stored, err := c.client().ExposedVolumes(ctx)
	if err != nil || maps.Equal(stored, states) {
		return err
	}
	return c.client().SetExposedVolumes(ctx, states)
}

var errChanging = errors.New("the provisioner is changing the volume")

// runIfIdle runs a background job on a volume, unless the provisioner is changing that. A later change cancels the job and waits for it.
func (p *Provisioner) runIfIdle(ctx context.Context, volume string, run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	job := &change{method: "a migration", cancel: cancel, done: make(chan struct{})}
	p.mu.Lock()
	if current := p.changes[volume]; current != nil && !current.hasEnded() {
		p.mu.Unlock()
		return errChanging
	}
	p.changes[volume] = job
	p.mu.Unlock()
	err := run(ctx)
	close(job.done)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.changes[volume] == job {
		delete(p.changes, volume)
	}
	return err
}

func (c *change) hasEnded() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}
