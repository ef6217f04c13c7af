package history

import "time"

// SingletonSpan is a series of requests from one instance of the singleton pod, with none from another in between.
type SingletonSpan struct {
	Interval
	Instance string // unique for each start of a container
	Host     int
	Requests int
}

// AddSingletonRequest records a request. Calls must be in the order of arrival.
func (h *History) AddSingletonRequest(instance string, host int, at time.Time) {
	if h.LatestSingleton().Instance != instance || len(h.SingletonSpans) == 0 {
		h.SingletonSpans = append(h.SingletonSpans, SingletonSpan{Interval: Interval{Began: at}, Instance: instance, Host: host})
	}
	span := &h.SingletonSpans[len(h.SingletonSpans)-1]
	span.Ended = at
	span.Requests++
}

// LatestSingleton returns the last span, or the zero value if there is none.
func (h *History) LatestSingleton() SingletonSpan {
	if len(h.SingletonSpans) == 0 {
		return SingletonSpan{}
	}
	return h.SingletonSpans[len(h.SingletonSpans)-1]
}

// Fencing says that the leader fenced a host. At is the leader's timestamp, which a restore does not change.
type Fencing struct {
	Host int
	At   time.Time // rounded down to a second
}
