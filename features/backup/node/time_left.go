package node

import "time"

// This file estimates how long a transfer will still take.

// secondsLeft extrapolates from the bytes done so far. It returns 0, for unknown, during the first ten seconds and the first
// percent, when the elapsed time is mostly preparation.
func secondsLeft(elapsed time.Duration, done, total int64) int64 {
	if elapsed < 10*time.Second || done <= total/100 || done >= total {
		return 0
	}
	return int64(elapsed.Seconds() * float64(total-done) / float64(done))
}
