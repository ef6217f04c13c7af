package whatif

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

const (
	// A page ends after pageDuration, or after pageEntries hosts, pods, workloads and Services. That keeps a response
	// within the API server's timeout and the admin client's size limit.
	pageDuration = 10 * time.Second
	pageEntries  = 8000
	// schedulerWait is how long a request waits for the scheduler of a new leader.
	schedulerWait = 20 * time.Second
	// drainCheckDuration limits the simulations in one step of an upgrade.
	drainCheckDuration = 10 * time.Second
	// failureCheckDuration limits the simulations for `controld status`.
	failureCheckDuration = time.Second
	maxAlternatives      = 10
)

// Service answers on demand, and does no work in between. It holds at most one copy of the cluster at a time, and is
// safe for concurrent use.
type Service struct {
	load     func(context.Context) (Cluster, error)
	busy     chan struct{}
	warnings warningCache
}

// NewService returns a Service that calls load for the current state of the cluster.
func NewService(load func(context.Context) (Cluster, error)) *Service {
	s := &Service{load: load, busy: make(chan struct{}, 1)}
	s.warnings.compute, s.warnings.now = s.computeFailureWarnings, time.Now
	return s
}

func (s *Service) withAnalyzer(ctx context.Context, use func(*Analyzer) error) (err error) {
	select {
	case s.busy <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("wait for another simulation to finish: %w", ctx.Err())
	}
	defer func() {
		<-s.busy
		// A prediction must not take down the leader, and it has changed only its private copy.
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the simulation failed with an internal error: %v", cause)
		}
	}()
	cluster, err := s.load(ctx)
	if err != nil {
		return err
	}
	return use(NewAnalyzer(cluster))
}

// whenReady is like withAnalyzer, but waits for the scheduler after an election.
func (s *Service) whenReady(ctx context.Context, use func(*Analyzer) error) error {
	for began := time.Now(); ; {
		err := s.withAnalyzer(ctx, use)
		if !errors.Is(err, simulation.ErrNotReady) || time.Since(began) > schedulerWait {
			return err
		}
		if !delay.Sleep(ctx, 200*time.Millisecond) {
			return err
		}
	}
}

// Report answers for the named host. If host is empty, it returns one page of the hosts whose names sort after after.
func (s *Service) Report(ctx context.Context, scenario report.Scenario, host, after string) (report.Report, error) {
	page := report.Report{Scenario: scenario, Hosts: []report.Host{}}
	err := s.whenReady(ctx, func(a *Analyzer) error {
		page.Fencing = a.FencingEnabled()
		if host != "" {
			answer, err := a.Analyze(ctx, Question{Host: host, Scenario: scenario, Alternatives: maxAlternatives})
			page.Hosts = append(page.Hosts, answer)
			return err
		}
		began, entries := time.Now(), 0
		for _, name := range a.Hosts() {
			if name <= after {
				continue
			}
			answer, err := a.Analyze(ctx, Question{Host: name, Scenario: scenario})
			if err != nil {
				return err
			}
			page.Hosts = append(page.Hosts, answer)
			entries += 1 + len(answer.Pods) + len(answer.Workloads) + len(answer.Services)
			if entries >= pageEntries || time.Since(began) > pageDuration {
				page.Continue = name
				break
			}
		}
		return nil
	})
	return page, err
}

// DrainWarnings returns Analyzer.DrainWarnings for the current state.
func (s *Service) DrainWarnings(ctx context.Context, nodes []string) (warnings []string, err error) {
	err = s.whenReady(ctx, func(a *Analyzer) error {
		ctx, cancel := context.WithTimeout(ctx, drainCheckDuration)
		defer cancel()
		warnings = a.DrainWarnings(ctx, nodes)
		return nil
	})
	return warnings, err
}

// FailureWarnings returns Analyzer.FailureWarnings for a recent state. If ctx ends before a new result is ready, it
// returns the previous one, and the computation continues for the next caller.
func (s *Service) FailureWarnings(ctx context.Context) (report.Warnings, error) {
	return s.warnings.get(ctx)
}

func (s *Service) computeFailureWarnings() (warnings []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	err = s.withAnalyzer(ctx, func(a *Analyzer) error {
		ctx, cancel := context.WithTimeout(ctx, failureCheckDuration)
		defer cancel()
		warnings = a.FailureWarnings(ctx)
		return nil
	})
	return warnings, err
}
