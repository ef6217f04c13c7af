package leader

import "time"

const (
	// stopTimeout is how long the tasks have to stop after a term ends. If they take longer, the process exits, because
	// two peers must not act as the leader for long. The time stretches in an overloaded process, because there
	// the tasks are slow but not stuck, and losing this peer would overload the others further.
	stopTimeout = 15 * time.Second
	// maxStopTime limits the wait even in an overloaded process. A peer that is elected again meanwhile starts no tasks.
	maxStopTime = time.Minute
	stopStep    = 100 * time.Millisecond
)

// waitForStop reports whether done is closed in time. After each step it calls yield, which waits in Go's global run
// queue, so that a step takes longer when many goroutines are runnable. Go runs a goroutine that a timer wakes first.
func waitForStop(done <-chan struct{}, yield func()) bool {
	deadline := time.Now().Add(maxStopTime)
	for waited := time.Duration(0); waited < stopTimeout && time.Now().Before(deadline); waited += stopStep {
		select {
		case <-done:
			return true
		case <-time.After(stopStep):
			yield()
		}
	}
	select {
	case <-done:
		return true
	default:
		return false
	}
}
