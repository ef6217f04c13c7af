package schedule

import (
	"math/rand/v2"
	"time"
)

// maxStepGap is the longest time between the draws of two steps.
const maxStepGap = 15 * time.Second

// Generate returns the legal schedule of a seed. Every step ends within length. The topology must be valid.
func Generate(seed uint64, t Topology, length time.Duration) Schedule {
	random := rand.New(rand.NewPCG(seed, 0))
	s := Schedule{Seed: seed, Topology: t}
	for now := second; now < length; now += randomDuration(random, second, maxStepGap) {
		step := randomStep(random, t)
		// A step that conflicts is postponed, not dropped. Otherwise steps with many locks would rarely run.
		for step.Start = now; step.End() <= length; step.Start += second {
			if validateNextStep(t, s.Steps, step) == nil {
				s.Steps = append(s.Steps, step)
				now = step.Start
				break
			}
		}
	}
	return s
}

// randomStep returns a random step without a start.
func randomStep(random *rand.Rand, t Topology) Step {
	var weighted []Kind
	for _, kind := range Kinds {
		for range kind.Weight {
			weighted = append(weighted, kind)
		}
	}
	kind := weighted[random.IntN(len(weighted))]
	step := Step{Action: kind.Name, Duration: randomDuration(random, kind.MinDuration, kind.MaxDuration)}
	if len(kind.Arguments) > 0 {
		step.Argument = kind.Arguments[random.IntN(len(kind.Arguments))]
	}
	first, last := targetHostRange(t, kind, step.Argument)
	step.Host = first + random.IntN(last-first+1)
	return step
}

// randomDuration returns a whole number of seconds from low to high.
func randomDuration(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.IntN(int((high-low)/second)+1))*second
}
