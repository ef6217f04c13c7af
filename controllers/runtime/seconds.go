package runtime

import "time"

// longestDuration is far enough below the largest time.Duration that sums with it do not overflow.
const longestDuration = 100 * 365 * 24 * time.Hour

// Seconds converts a number of seconds from the API to a duration of 0 to 100 years. Users
// write very large numbers to mean "never", and a plain multiplication would make them negative.
func Seconds(n int64) time.Duration {
	return time.Duration(max(0, min(n, int64(longestDuration/time.Second)))) * time.Second
}
