package schedule

import (
	"math/rand/v2"
	"time"
)

// maxStepGap is the longest time between the draws of two steps.
const maxStepGap = 15 * time.Second

// Deletions are not left to chance, so that a schedule of 20 minutes has each of them.
const (
	firstDeletion    = 30 * time.Second
	deletionInterval = 150 * time.Second
)

// Generate returns the legal schedule of a seed. Every step ends within length. The topology must be valid.
func Generate(seed uint64, t Topology, length time.Duration) Schedule {
	random := rand.New(rand.NewPCG(seed, 0))
	s := Schedule{Seed: seed, Topology: t}
	deletions, deletionCount := shuffledDeletions(random), 0
	for now := second; now < length; now += randomDuration(random, second, maxStepGap) {
		step := randomStep(random, t)
		if now >= firstDeletion+time.Duration(deletionCount)*deletionInterval {
			step = withRandomHostAndDuration(random, t, deletions[deletionCount%len(deletions)])
			deletionCount++
		}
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
	step := Step{Action: kind.Name}
	if len(kind.Arguments) > 0 {
		step.Argument = kind.Arguments[random.IntN(len(kind.Arguments))]
	}
	return withRandomHostAndDuration(random, t, step)
}

// shuffledDeletions returns each kind of deletion with each of its arguments.
func shuffledDeletions(random *rand.Rand) (steps []Step) {
	for _, name := range []string{"delete-namespace", "delete-pvc"} {
		kind, _ := KindByName(name)
		for _, argument := range kind.Arguments {
			steps = append(steps, Step{Action: name, Argument: argument})
		}
	}
	random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	return steps
}

func withRandomHostAndDuration(random *rand.Rand, t Topology, step Step) Step {
	kind, _ := KindByName(step.Action)
	step.Duration = randomDuration(random, kind.MinDuration, kind.MaxDuration)
	first, last := targetHostRange(t, kind, step.Argument)
	step.Host = first + random.IntN(last-first+1)
	return step
}

// randomDuration returns a whole number of seconds from low to high.
func randomDuration(random *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(random.IntN(int((high-low)/second)+1))*second
}
