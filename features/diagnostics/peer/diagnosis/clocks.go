package diagnosis

import (
	"cmp"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
)

// clockOffset bounds how far a host's clock is ahead of this peer's, in seconds. The bounds hold however the delay of
// the request was divided between its two directions.
type clockOffset struct {
	host            string
	atLeast, atMost float64
}

func (o clockOffset) estimate() float64 { return (o.atLeast + o.atMost) / 2 }

// checkClocks compares each clock with the median, because this peer's own clock may be the wrong one. The median is
// that of the peers, or that of all hosts if fewer than three peers have responded. The peers must come first in hosts.
func checkClocks(hosts []inspectedHost) (results []health.Result) {
	var offsets, references []clockOffset
	seen := map[string]bool{}
	for _, h := range hosts {
		if seen[h.Host.Address] {
			continue
		}
		seen[h.Host.Address] = true
		offset := clockOffset{h.Host.Name, h.Value.Finished.Sub(h.Value.received).Seconds(), h.Value.Started.Sub(h.Value.sent).Seconds()}
		offsets = append(offsets, offset)
		if h.Host.Role == hostclient.RolePeer {
			references = append(references, offset)
		}
	}
	if len(offsets) < 2 {
		return []health.Result{health.CheckClocks.Skip("there is no second host to compare with")}
	}
	median := offsets[0] // Between two hosts, the peer decides.
	if len(references) < 3 {
		references = slices.Clone(offsets)
	}
	if len(references) > 2 {
		slices.SortFunc(references, func(a, b clockOffset) int { return cmp.Compare(a.estimate(), b.estimate()) })
		median = references[len(references)/2]
	}
	for _, offset := range offsets {
		results = append(results, compareClock(offset, median))
	}
	return results
}

func compareClock(offset, reference clockOffset) health.Result {
	if max(offset.atLeast-reference.atMost, reference.atLeast-offset.atMost) <= health.MaxClockOffset.Seconds() {
		return health.CheckClocks.Pass("")
	}
	difference := time.Duration((offset.estimate() - reference.estimate()) * float64(time.Second))
	return health.CheckClocks.Found(health.Newf(health.ClockOffset, offset.host, "the clock is %s that of %s", preflight.DescribeOffset(difference), reference.host))
}
