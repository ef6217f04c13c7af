package check

import "time"

// maxSampleGap is the longest time between two samples across which a condition counts as uninterrupted.
const maxSampleGap = 45 * time.Second

// sustainedConditionTracker finds conditions that hold in every sample for at least limit.
type sustainedConditionTracker[K comparable] struct {
	limit    time.Duration
	previous time.Time
	since    map[K]time.Time
}

// observe takes the conditions that hold in the next sample, and returns those that reach the limit with it.
func (s *sustainedConditionTracker[K]) observe(at time.Time, conditions []K) (reached []K) {
	since := map[K]time.Time{}
	for _, condition := range conditions {
		began, ok := s.since[condition]
		if !ok || at.Sub(s.previous) > maxSampleGap {
			began = at
		}
		since[condition] = began
		if at.Sub(began) >= s.limit && s.previous.Sub(began) < s.limit {
			reached = append(reached, condition)
		}
	}
	s.since, s.previous = since, at
	return reached
}
