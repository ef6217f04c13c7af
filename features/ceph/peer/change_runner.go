package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	changeRetryInterval = 5 * time.Second
	// stepCallTimeout limits each call to Ceph, which would wait forever while Ceph has no manager.
	stepCallTimeout = 5 * time.Minute
)

// changeRunner advances the stored changes on the leader.
type changeRunner struct {
	store      ChangeStore
	connection func() (connection, error)
	runStep    func(context.Context, Change, progress) stepResult
	log        *slog.Logger
}

func (m *Manager) leadChanges(ctx context.Context) error {
	if err := m.API.AwaitReady(ctx); err != nil {
		return err
	}
	return changeRunner{store: m.Changes, connection: m.connection, runStep: m.runStep, log: m.Log}.run(ctx)
}

// run keeps one worker for each unfinished change, until ctx ends.
func (r changeRunner) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	changed, started := r.store.Records.Changes(ctx, changesPrefix), map[string]bool{}
	for {
		all, _, err := r.store.stored()
		if err != nil {
			return err
		}
		for _, c := range all {
			if !c.isFinished() && !started[c.ID] {
				started[c.ID] = true
				workers.Go(func() { r.complete(ctx, c.ID) })
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// complete resumes a change after each error of the store.
func (r changeRunner) complete(ctx context.Context, id string) {
	for {
		err := r.resume(ctx, id)
		if err == nil || ctx.Err() != nil {
			return
		}
		r.log.Warn("cannot advance a change of Ceph's hosts or disks; retrying", "err", err)
		if !delay.Sleep(ctx, changeRetryInterval) {
			return
		}
	}
}

// resume runs a change from its stored phase until it is finished or deleted.
func (r changeRunner) resume(ctx context.Context, id string) error {
	if err := r.store.Records.ReadIndex(ctx); err != nil {
		return err
	}
	c, err := r.store.get(id)
	if err != nil || c.version.Revision == 0 {
		return err
	}
	for result := (*stepResult)(nil); ; {
		o, err := r.observe(result)
		if err != nil {
			return err
		}
		next := c.advance(o)
		repeats := result != nil && next.Phase == c.Phase
		if next.Phase != c.Phase || next.Wait != c.Wait {
			if c, err = r.save(ctx, next); err != nil {
				return err
			}
		}
		if c.isFinished() {
			r.log.Info("a change of Ceph's hosts or disks has ended", "change", c.Request.String(), "phase", c.Phase, "err", c.Error)
			return nil
		}
		if repeats && !delay.Sleep(ctx, diskPollInterval) {
			return ctx.Err()
		}
		if result, err = r.step(ctx, &c); err != nil {
			return err
		}
	}
}

func (r changeRunner) observe(result *stepResult) (changeObservation, error) {
	plan, err := r.store.UpgradePlan()
	if err != nil {
		return changeObservation{}, err
	}
	c, err := r.connection()
	if err != nil && !errors.Is(err, errNotConnected) {
		return changeObservation{}, err
	}
	return changeObservation{now: time.Now(), upgradePlan: plan.Revision, fsid: c.FSID, awaitsFirstQuorum: c.awaitsFirstQuorum(), step: result}, nil
}

// save returns the stored change, whose version guards the next write.
func (r changeRunner) save(ctx context.Context, c Change) (Change, error) {
	if err := r.store.save(ctx, c); err != nil {
		return c, err
	}
	if err := r.store.Records.ReadIndex(ctx); err != nil {
		return c, err
	}
	stored, err := r.store.get(c.ID)
	if err != nil {
		return c, err
	}
	if stored.Phase != c.Phase {
		return c, errors.New("another peer has changed the record")
	}
	return stored, nil
}

// step runs the step of c's phase, and stores its messages. An error means that the step was cut short by the end of the
// leadership or by the store, which is no failure of the change.
func (r changeRunner) step(ctx context.Context, c *Change) (*stepResult, error) {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	report := func(message string) {
		r.log.Info("a change of Ceph's hosts or disks reports progress", "change", c.Request.String(), "message", message)
		next := c.withMessage(message)
		if len(next.Messages) == len(c.Messages) {
			return
		}
		stored, err := r.save(ctx, next)
		if err != nil {
			interrupt(err)
			return
		}
		*c = stored
	}
	limited, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	result := r.runStep(limited, *c, report)
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return &result, nil
}

// runStep does the work of a change's phase.
func (m *Manager) runStep(ctx context.Context, c Change, report progress) stepResult {
	if c.Phase == phaseCreateMonitors || c.Phase == phaseReplaceMonitors {
		if err := m.recordSetup(ctx, c.FSID, true); err != nil {
			return stepResult{err: err}
		}
	}
	switch c.Phase {
	case phaseInstallDaemons:
		return stepResult{err: m.installDaemons(ctx, c.Request.Enable.Nodes, report)}
	case phaseInstallClients:
		m.installClients(ctx, report)
		return stepResult{err: m.checkPeerTools(ctx, report)}
	case phaseCreateMonitors:
		return stepResult{err: m.createMonitors(ctx, c.FSID, c.Request.Enable.Nodes, report)}
	case phaseReplaceMonitors:
		return stepResult{err: m.replaceMonitors(ctx, c.Request.Enable.Nodes, report)}
	case phaseStartDaemons:
		return stepResult{err: m.startAllDaemons(ctx, c.Request.Enable.Nodes, report)}
	case phaseCreatePools:
		return stepResult{err: m.createPools(ctx, c.Request.Enable.Nodes, report)}
	case phasePrepareHost:
		return stepResult{err: m.prepareHost(ctx, *c.Request.AddDisk, report)}
	case phaseCreateDisk:
		id, err := m.createDisk(ctx, *c.Request.AddDisk, c.Disk.UUID)
		return stepResult{createdDisk: id, err: err}
	case phaseStartDisk:
		return stepResult{err: m.startDisk(ctx, *c.Request.AddDisk, c.Disk.ID, report)}
	case phaseEmptyDisk:
		return stepResult{err: m.emptyDisk(ctx, c.Disk.ID)}
	case phaseMoveData:
		return m.inspectRemovedDisk(ctx, c.Disk.ID)
	case phasePurgeDisk:
		return m.purgeDisk(ctx, c.Disk, report)
	}
	return stepResult{err: fmt.Errorf("this release does not know the phase %s: run the command again", c.Phase)}
}

// stepConnection returns the stored connection with a limit on each call.
func (m *Manager) stepConnection() (connection, error) {
	c, err := m.connection()
	c.callTimeout = stepCallTimeout
	return c, err
}

// currentConnection is stepConnection with the monitors that Ceph has now.
func (m *Manager) currentConnection(ctx context.Context) (connection, error) {
	c, err := m.stepConnection()
	if err != nil {
		return c, err
	}
	monitors, err := c.client().MonitorMap(ctx)
	if err != nil {
		return c, err
	}
	c.Monitors = monitors.Addresses
	return c, nil
}
