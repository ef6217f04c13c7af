package peer

import "fmt"

// SpaceStatus is the uncompressed size of the store, including history.
type SpaceStatus struct {
	Used  int64 `json:"used"`  // bytes
	Limit int64 `json:"limit"` // bytes
	// Full is true while the NOSPACE alarm is active and writes are rejected.
	Full bool `json:"full,omitempty"`
	// FullOn names the peer that raised the alarm, if the store is well within this peer's own limit.
	FullOn string `json:"fullOn,omitempty"`
}

// Problem returns an error with advice if the store is full or nearly full. s may be nil, for a peer that does not
// report its usage.
func (s *SpaceStatus) Problem() error {
	const advice = "delete what is not needed, such as `kubectl delete events -A --all` or the objects of a program that makes too many (`kubectl get --raw /metrics | grep apiserver_resource_objects` counts them)"
	switch gib := func(n int64) float64 { return float64(n) / (1 << 30) }; {
	case s == nil:
		return nil
	case s.Full && s.FullOn != "":
		return fmt.Errorf("the store is full on peer %s (%.2f GiB; alarm NOSPACE) and accepts only deletions: that peer is down or has less memory, so start it, add memory or remove it; or %s", s.FullOn, gib(s.Used), advice)
	case s.Full:
		return fmt.Errorf("the store is full (%.2f GiB of %.2f GiB; alarm NOSPACE) and accepts only deletions: %s; writes resume automatically below %.2f GiB, which takes a few minutes because the history must be compacted first", gib(s.Used), gib(s.Limit), advice, gib(s.Limit/10*9))
	case s.Used >= s.Limit/10*9:
		return fmt.Errorf("the store is nearly full (%.2f GiB of %.2f GiB) and will reject writes at the limit: %s", gib(s.Used), gib(s.Limit), advice)
	}
	return nil
}
