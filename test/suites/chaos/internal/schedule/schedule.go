// Package schedule generates, validates, writes and parses the schedule of a chaos run. It has no clock and does no
// I/O, so a seed, a topology and a length always give the same schedule.
//
// A Step is one action with a start and a duration. Every step is healed when its duration ends. Steps may overlap
// as far as Conflict allows.
package schedule

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Topology gives the number of hosts. Hosts 1 to Peers run controld, and every host runs noded.
type Topology struct {
	Peers, Workers int
	// Ceph means that hosts 1 to 3 run Ceph, which has the ledger's volumes.
	Ceph bool
}

// Hosts returns the number of all hosts.
func (t Topology) Hosts() int { return t.Peers + t.Workers }

// Validate reports whether a chaos run supports the topology.
func (t Topology) Validate() error {
	if t.Peers != 3 && t.Peers != 5 {
		return fmt.Errorf("the number of peers must be 3 or 5, got %d", t.Peers)
	}
	if t.Workers < 0 || t.Hosts() > 9 {
		return fmt.Errorf("the number of workers must be from 0 to %d, got %d", 9-t.Peers, t.Workers)
	}
	return nil
}

// Step is one action of a schedule.
type Step struct {
	Start    time.Duration // since the start of the run
	Duration time.Duration // from the start of the action to its healing
	Action   string        // the name of a Kind
	Host     int           // 0 if the action has no target host
	Argument string        // one of the Kind's arguments, or empty
}

// End returns the planned end of the step.
func (s Step) End() time.Duration { return s.Start + s.Duration }

// String describes the action without its times, such as "pause noded on host 2".
func (s Step) String() string {
	text := strings.TrimSpace(s.Action + " " + s.Argument)
	if s.Host != 0 {
		text += fmt.Sprintf(" on host %d", s.Host)
	}
	return text
}

// Schedule is the plan of a run.
type Schedule struct {
	Seed     uint64
	Topology Topology
	Steps    []Step // ordered by Start
}

// Validate returns the first reason why the schedule is not legal.
func (s Schedule) Validate() error {
	return s.validate(func(i int) string { return fmt.Sprintf("step %d, at %v", i+1, s.Steps[i].Start) })
}

// validate is Validate with a function that describes the position of the step with index i in an error.
func (s Schedule) validate(position func(i int) string) error {
	if err := s.Topology.Validate(); err != nil {
		return err
	}
	if len(s.Steps) == 0 {
		return errors.New("the schedule has no steps; add one, or generate a longer schedule")
	}
	for i, step := range s.Steps {
		if err := validateNextStep(s.Topology, s.Steps[:i], step); err != nil {
			return fmt.Errorf("%s (%s): %w", position(i), step, err)
		}
	}
	return nil
}
