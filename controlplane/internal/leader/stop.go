package leader

import "time"

const (
	// stopTimeout is how long the tasks have to stop after a term ends. If they take longer, the process exits, because
	// two peers must not act as the leader for long. Time spent waiting for a CPU does not count: in an overloaded
	// process, the tasks are slow but not stuck, and losing this peer would overload the others further.
	stopTimeout = 15 * time.Second
	// maxStopTime limits the wait even in an overloaded process.
	maxStopTime = 2 * time.Minute
	stopStep    = 100 * time.Millisecond
)

// waitForStop reports whether done is closed in time. After each step it calls yield, which returns when the other
// runnable goroutines have had their turn. A timer alone would not do, because Go runs its goroutine ahead of the others.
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
