package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/action"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/bmc"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/check"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/observe"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

// chaosRun is one run of a schedule.
type chaosRun struct {
	schedule schedule.Schedule
	driver   *driver.Driver
	recorder *history.Recorder
	observer *observe.Observer // set by setUp
	servers  []io.Closer       // started by setUp
}

// execute goes through the phases, and stops at the first that fails.
func (c *chaosRun) execute(ctx context.Context) error {
	defer func() {
		for _, server := range c.servers {
			_ = server.Close() // The result of the run is already known.
		}
	}()
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"setting up the hosts and the site", c.setUp},
		{"running the schedule", c.runSchedule},
		{"waiting for the cluster to settle", c.awaitRecoveryAndCheck},
		{"removing the site", c.tearDown},
	} {
		driver.Logf("%s", phase.name)
		if err := phase.run(ctx); err != nil {
			return fmt.Errorf("%s: %w", phase.name, err)
		}
	}
	return nil
}

func (c *chaosRun) setUp(ctx context.Context) (err error) {
	if err := c.driver.AddSecondNetwork(ctx); err != nil {
		return err
	}
	if err := workload.Reset(ctx, c.driver); err != nil {
		return err
	}
	if err := c.startServers(ctx); err != nil {
		return err
	}
	if err := c.driver.InitBackups(ctx); err != nil {
		return err
	}
	if err := c.driver.SetFencing(ctx, "enable"); err != nil {
		return err
	}
	if err := workload.InstallApplication(ctx, c.driver, 1, "1"); err != nil {
		return err
	}
	if err := driver.Retry(ctx, c.driver.CheckDaemonsHealthy); err != nil {
		return err
	}
	if err := workload.Deploy(ctx, c.driver); err != nil {
		return err
	}
	if c.observer, err = observe.New(ctx, c.driver, c.recorder); err != nil {
		return err
	}
	return driver.Retry(ctx, c.sampleClusterAndVolumes)
}

// startServers starts the hanging webhook, the singleton's server and the first worker's BMC on the switch.
func (c *chaosRun) startServers(ctx context.Context) error {
	webhook, err := c.driver.ListenOnSwitch(action.WebhookPort)
	if err != nil {
		return err
	}
	c.servers = append(c.servers, webhook)
	singleton, err := workload.ServeSingleton(c.driver, c.recorder)
	if err != nil {
		return err
	}
	if c.servers = append(c.servers, singleton); c.driver.Workers == 0 {
		return nil
	}
	server, err := bmc.Start(ctx, c.driver, c.driver.Peers+1)
	if err == nil {
		c.servers = append(c.servers, server)
	}
	return err
}

// sampleClusterAndVolumes takes every observation once, and measures the volumes.
func (c *chaosRun) sampleClusterAndVolumes(ctx context.Context) error {
	if err := workload.MeasureVolumes(ctx, c.driver, c.recorder); err != nil {
		return err
	}
	return c.observer.SampleAll(ctx)
}

// runSchedule runs the steps beside the workloads, the observers and the checkers. It ends at the first violation.
func (c *chaosRun) runSchedule(ctx context.Context) error {
	return c.whileObserving(ctx, func(ctx context.Context) error {
		ctx, stop := context.WithCancelCause(ctx)
		var group sync.WaitGroup
		defer group.Wait()
		defer stop(nil)
		group.Go(func() { workload.Write(ctx, c.driver, c.recorder) })
		group.Go(func() { stop(workload.CreateJobs(ctx, c.driver, c.recorder)) })
		return action.NewRunner(c.driver, c.recorder).Run(ctx, c.schedule)
	})
}

// awaitRecoveryAndCheck waits until the site and the cluster are healthy again, and then checks the data.
func (c *chaosRun) awaitRecoveryAndCheck(ctx context.Context) error {
	err := c.whileObserving(ctx, func(ctx context.Context) error {
		if err := workload.Deploy(ctx, c.driver); err != nil {
			return err
		}
		if err := workload.ReadVolumes(ctx, c.driver, c.recorder); err != nil {
			return err
		}
		if err := driver.Retry(ctx, c.driver.CheckArmed); err != nil {
			return err
		}
		return driver.Retry(ctx, c.driver.CheckDaemonsHealthy)
	})
	if err != nil {
		return err
	}
	return errors.Join(c.awaitSettled(ctx, c.sampleClusterAndVolumes), c.check(check.SafetyViolations))
}

// tearDown deletes the site, and waits until the hosts have nothing left of it.
func (c *chaosRun) tearDown(ctx context.Context) error {
	if err := workload.Remove(ctx, c.driver); err != nil {
		return err
	}
	if c.driver.Ceph {
		if err := driver.Retry(ctx, c.driver.CheckCephUnused); err != nil {
			return err
		}
	}
	return c.awaitSettled(ctx, c.observer.SampleResources)
}

// whileObserving calls f beside the observers, and cancels it when an invariant is violated.
func (c *chaosRun) whileObserving(ctx context.Context, f func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer stop(nil)
	group.Go(func() { c.observer.Run(ctx) })
	group.Go(func() {
		driver.Every(ctx, 10*time.Second, func(context.Context) {
			if err := c.check(check.SafetyViolations); err != nil {
				stop(err)
			}
		})
	})
	err := f(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (c *chaosRun) awaitSettled(ctx context.Context, sample func(context.Context) error) error {
	return driver.Retry(ctx, func(ctx context.Context) error {
		if err := sample(ctx); err != nil {
			return err
		}
		return c.check(check.ConvergenceViolations)
	})
}

// check returns the violations that a checker finds as an error.
func (c *chaosRun) check(checker func(*history.History) []check.Violation) error {
	var found violations
	c.recorder.WithHistory(func(h *history.History) { found = checker(h) })
	if len(found) == 0 {
		return nil
	}
	return found
}
