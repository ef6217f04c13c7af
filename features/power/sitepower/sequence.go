package sitepower

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	pollInterval = 50 * time.Millisecond
	// minPhaseTime is what a phase gets on a host that has received its first request too late.
	minPhaseTime = 2 * time.Second
	// powerOffDelay lets a host answer every coordinating peer, and the command print its result, before the power-off.
	powerOffDelay = 3 * time.Second
	// cancelTime lets a cancelled phase finish an unmount before Resume mounts the volume again.
	cancelTime = 10 * time.Second
	// giveUpAfter is how long after the deadline a host that is still on returns to service.
	giveUpAfter = 10 * time.Minute
)

// ErrTooLate means that a power-off cannot be cancelled.
var ErrTooLate = errors.New("hosts are already powering off: wait until they are off, and switch them on again")

// Config has the dependencies of a Sequence. All fields except OnShutdown are required.
type Config struct {
	StateFile string
	Boot      Boot
	// RunPhase does this host's work of a phase. The sequence moves on at the deadline of ctx, even if the call has not
	// returned. A phase is repeated after a restart, and when its deadline is brought forward.
	RunPhase func(ctx context.Context, phase Phase, host Host) error
	// Resume undoes the phases after a cancellation.
	Resume func(context.Context)
	// OnShutdown is called if the daemon begins to stop while the hosts are powering off.
	OnShutdown func()
	Log        *slog.Logger
}

// Sequence runs the phases of a site power-off on one host. It is safe for concurrent use.
type Sequence struct {
	cfg              Config
	started, changed chan struct{}

	mu        sync.Mutex
	state     state
	next      Phase
	problems  []string
	cancelled map[string]bool    // by ID
	stop      context.CancelFunc // ends the phases in progress
}

// NewSequence returns a Sequence that continues the power-off in the state file, if there is one.
func NewSequence(cfg Config) *Sequence {
	return &Sequence{
		cfg: cfg, started: make(chan struct{}, 1), changed: make(chan struct{}, 1),
		state: loadState(cfg.StateFile, cfg.Boot), cancelled: map[string]bool{}, stop: func() {},
	}
}

// Status does not block.
func (s *Sequence) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.state.IDs) == 0 {
		return Status{}
	}
	now := s.cfg.Boot.Uptime()
	return Status{
		IDs: slices.Clone(s.state.IDs), Phase: s.state.phaseAt(now), Next: s.next,
		Schedule: s.state.Schedule.Shifted(-now), Problems: slices.Clone(s.problems),
	}
}

// Apply merges a request into the sequence, and does not block. It ignores the request of a cancelled command, whose
// ID is then missing from the Status.
func (s *Sequence) Apply(r Request) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.DryRun {
		return nil
	}
	if r.Cancel {
		return s.cancelLocked(r.IDs)
	}
	if err := r.validate(); err != nil || slices.ContainsFunc(r.IDs, func(id string) bool { return s.cancelled[id] }) {
		return err
	}
	schedule := r.Schedule.Shifted(s.cfg.Boot.Uptime())
	if len(s.state.IDs) == 0 {
		s.state = state{Format: stateFormat, BootID: s.cfg.Boot.ID, Schedule: schedule}
		notify(s.started)
	}
	for i, start := range schedule {
		s.state.Schedule[i] = min(s.state.Schedule[i], start)
	}
	s.state.IDs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.state.IDs, r.IDs))))
	s.state.Released = max(s.state.Released, r.Phase)
	if r.Host != (Host{}) {
		s.state.Host = r.Host
	}
	notify(s.changed)
	return nil
}

func (s *Sequence) cancelLocked(ids []string) error {
	if now := s.cfg.Boot.Uptime(); s.state.phaseAt(now) >= Nodes && now < s.state.Schedule[PhaseCount] {
		return ErrTooLate
	}
	for _, id := range slices.Concat(ids, s.state.IDs) {
		s.cancelled[id] = true
	}
	s.stop()
	s.state, s.next, s.problems = state{}, 0, nil
	notify(s.changed)
	return nil
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (s *Sequence) currentState() state {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Run carries out power-offs until ctx ends.
func (s *Sequence) Run(ctx context.Context) error {
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() { s.saveChanges(ctx) })
	for {
		running, stop := context.WithCancel(ctx)
		s.mu.Lock()
		active := len(s.state.IDs) > 0
		s.stop = stop
		s.mu.Unlock()
		if active {
			s.runPhases(running)
		}
		stop()
		if active && ctx.Err() == nil {
			s.cfg.Log.Info("the site power-off was cancelled")
			s.cfg.Resume(ctx)
		}
		select {
		case <-ctx.Done():
			if s.cfg.OnShutdown != nil && s.Status().Phase >= Nodes {
				s.cfg.OnShutdown()
			}
			return nil
		case <-s.started:
		}
	}
}

// saveChanges runs apart from the phases, so that a full or stalled disk does not delay them.
func (s *Sequence) saveChanges(ctx context.Context) {
	for ended := false; ; {
		if err := s.currentState().save(s.cfg.StateFile); err != nil {
			s.cfg.Log.Warn("cannot save the state of the site power-off", "err", err)
		}
		if ended {
			return
		}
		select {
		case <-ctx.Done():
			ended = true
		case <-s.changed:
		}
	}
}

// runPhases returns when the power-off is cancelled or the daemon stops.
func (s *Sequence) runPhases(ctx context.Context) {
	for phase := range PhaseCount {
		delay.Until(ctx, pollInterval, func() bool { return s.Status().Phase >= phase })
		if ctx.Err() != nil || phase >= Nodes && !delay.Sleep(ctx, powerOffDelay) {
			return
		}
		s.cfg.Log.Info("the site is powering off", "phase", phase.String())
		err := errRescheduled
		for errors.Is(err, errRescheduled) && ctx.Err() == nil {
			err = s.runPhase(ctx, phase)
		}
		s.complete(ctx, phase, err)
	}
	if delay.Sleep(ctx, s.Status().Schedule[PhaseCount]+giveUpAfter) {
		s.cfg.Log.Error("this host is still on long after the deadline of the site power-off; returning it to service")
		_ = s.Apply(Request{Cancel: true}) // After the deadline, a cancellation cannot fail.
	}
}

var errRescheduled = errors.New("the deadline was brought forward")

func (s *Sequence) runPhase(ctx context.Context, phase Phase) error {
	initial := s.currentState()
	end := initial.Schedule[phase+1]
	ctx, cancel := context.WithTimeout(ctx, max(end-s.cfg.Boot.Uptime(), minPhaseTime))
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- s.cfg.RunPhase(ctx, phase, initial.Host) }()
	for {
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				select {
				case err := <-result:
					return err
				case <-time.After(cancelTime):
				}
			}
			return errors.New("it did not finish in time")
		case <-time.After(pollInterval):
		}
		// A smaller difference is only the varying latency of repeated requests.
		if s.currentState().Schedule[phase+1] < end-time.Second {
			return errRescheduled
		}
	}
}

func (s *Sequence) complete(ctx context.Context, phase Phase, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	s.next = phase + 1
	if err != nil {
		s.cfg.Log.Warn("a phase of the site power-off failed; continuing", "phase", phase.String(), "err", err)
		s.problems = append(s.problems, fmt.Sprintf("%s phase: %v", phase, err))
	}
}
