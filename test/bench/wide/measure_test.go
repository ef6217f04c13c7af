//go:build system

package wide

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	defaultRounds  = 4
	defaultClients = 4
	// turnTime is how long the clients run the first step of a case against one side, in each round.
	turnTime = 160 * time.Millisecond
	// profileTime is the same for most cases, so that they have about the same weight in a merged profile.
	profileTime = 2 * time.Second
)

// A benchCase is a sequence of steps that work on the same objects, such as create and delete. Each step gives one row.
type benchCase struct {
	subject string
	rows    []string // the names of the steps
	// setUp prepares one side, and returns a step for each row.
	setUp func(*testing.T, *side) []step

	clients    int  // concurrent clients; 0 means defaultClients
	operations int  // in each turn; 0 means as many as the first step does in turnTime
	once       bool // one round without a warm-up, for an operation that takes seconds
	byWallTime bool // the row compares the wall time instead of the CPU time
}

// A step is one kind of operation. Only run is required.
type step struct {
	// prepare runs before each turn, and is not measured.
	prepare func()
	// run does an operation and checks the response. client counts from 0, and n from 1 in each turn.
	run func(client int, n int64) error
	// await waits for the delayed effects of a turn, whose CPU time is measured too.
	await func()
	// verify checks the stored state after a turn, and is not measured.
	verify func(operations int)
	// server is the only process whose CPU time counts. nil means the whole control plane.
	server *plane.Process
}

func (st step) cpu(t *testing.T, s *side) time.Duration {
	if st.server != nil {
		return st.server.CPU(t)
	}
	return s.CPU(t)
}

// singleStep returns a case with one row.
func singleStep(subject, row string, setUp func(*testing.T, *side) step) benchCase {
	return benchCase{subject: subject, rows: []string{row}, setUp: func(t *testing.T, s *side) []step { return []step{setUp(t, s)} }}
}

// name is what PART selects. It has no slash, which go test would take for another level of subtests.
func (c benchCase) name() string {
	return strings.ReplaceAll(c.subject+": "+strings.Join(c.rows, ", "), "/", " ")
}

// turn runs the steps once against one side, and returns a result for each.
func (c benchCase) turn(t *testing.T, s *side, steps []step, duration time.Duration) []load.Result {
	clients := cmp.Or(c.clients, defaultClients)
	limits := load.Limits{Ops: math.MaxInt32, Time: duration}
	switch {
	case c.operations > 0:
		limits = load.Limits{Ops: c.operations}
	case smoke:
		limits = load.Limits{Ops: 2 * clients}
	}
	turn := make([]load.Result, len(steps))
	for i, st := range steps {
		if st.prepare != nil {
			st.prepare()
			s.drain(t)
		}
		before := st.cpu(t, s)
		turn[i] = load.Drive(t, clients, limits, func() time.Duration { return 0 }, st.run)
		if st.await != nil {
			st.await()
		}
		s.drain(t) // Controllers, watches and the garbage collector still work after the last response.
		turn[i].CPU = st.cpu(t, s) - before
		if turn[i].Ops == 0 { // The machine stalled for the whole turn.
			return nil
		}
		if st.verify != nil {
			st.verify(turn[i].Ops)
		}
		limits = load.Limits{Ops: turn[i].Ops}
	}
	return turn
}

// results collects the rows of a table.
type results struct {
	main     []figure.Figure // CPU time, except for memory and for the cases that compare wall time
	wall     []figure.Figure
	repeated []cpuRow // the rows with several rounds, until finishProcesses moves them to main
}

// finishProcesses must follow the last case of a set of server processes, so that their collections are spread over only
// their own rows.
func (r *results) finishProcesses() {
	r.main, r.repeated = append(r.main, cpuFigures(r.repeated)...), nil
}

// measure runs a case against the sides in turn, and adds its rows.
func (r *results) measure(t *testing.T, sides []*side, c benchCase) {
	steps, turns := map[*side][]step{}, map[*side][][]load.Result{}
	repeated := !c.once && !smoke
	for _, s := range sides {
		steps[s] = c.setUp(t, s)
		if repeated {
			c.turn(t, s, steps[s], turnTime/4)
		}
	}
	rounds, until := 1, time.Now()
	if repeated {
		rounds = load.Number(t, "ROUNDS", defaultRounds)
	}
	if repeated && plane.Profiling() {
		until = until.Add(profileTime)
	}
	waitForProfile := startProfile(t, sides[0], c.name(), profileTime)
	// The order is reversed in each round, so that a steady drift of the machine's speed affects both sides equally.
	order := slices.Clone(sides)
	for round := 0; round < rounds || time.Now().Before(until); round++ {
		slices.Reverse(order)
		for _, s := range order {
			if turn := c.turn(t, s, steps[s], turnTime); turn != nil {
				turns[s] = append(turns[s], turn)
			}
		}
	}
	waitForProfile()
	for i, row := range c.rows {
		cpu := cpuRow{name: c.subject + ": " + row}
		var wall []float64
		for _, s := range sides {
			if len(turns[s]) == 0 {
				t.Fatalf("%s finished no operation in %d rounds", s.Name, rounds)
			}
			var ofStep []load.Result
			for _, turn := range turns[s] {
				ofStep = append(ofStep, turn[i])
			}
			cpu.turns = append(cpu.turns, ofStep)
			wall = append(wall, load.Median(ofStep, func(turn load.Result) float64 { return figure.Milliseconds(turn.P50) }))
		}
		r.wall = append(r.wall, newFigure(cpu.name, "ms", wall))
		switch {
		case c.byWallTime:
			r.main = append(r.main, newFigure(cpu.name, "ms", wall))
		case repeated:
			r.repeated = append(r.repeated, cpu)
		default:
			r.main = append(r.main, cpuFigures([]cpuRow{cpu})...)
		}
	}
}

// measureOnce adds a row with the CPU time of an action that cannot be repeated. The baseline goes first.
func (r *results) measureOnce(t *testing.T, sides []*side, name string, profileFor time.Duration, action func(*side)) {
	defer startProfile(t, sides[0], name, profileFor)()
	cpu := make([]float64, len(sides))
	for i, s := range slices.Backward(sides) {
		before := s.CPU(t)
		action(s)
		s.drain(t)
		cpu[i] = figure.Milliseconds(s.CPU(t) - before)
	}
	r.main = append(r.main, newFigure(name, "ms", cpu))
}

func startProfile(t *testing.T, s *side, name string, duration time.Duration) (wait func()) {
	return s.Profile(t, strings.ReplaceAll(name, ":", ""), duration)
}

// measureMemory adds a row with the resident memory of the sides.
func (r *results) measureMemory(t *testing.T, sides []*side, name string) {
	var resident []float64
	for _, s := range sides {
		s.settle(t)
		resident = append(resident, s.Memory(t))
	}
	r.main = append(r.main, newFigure(name, "MiB", resident))
}

// newFigure takes a value for each side, of which less is better.
func newFigure(name, unit string, values []float64) figure.Figure {
	if len(values) == 1 {
		return figure.Alone(name, unit, values[0])
	}
	return figure.Less(name, unit, values[0], values[1])
}
