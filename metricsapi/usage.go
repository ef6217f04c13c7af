package metricsapi

import (
	"math"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

const (
	// shortest is the least time over which a rate says something: it holds some periods of a CPU limit.
	shortest = time.Second
	// unlisted is how long a container may have run before its node tells of it.
	unlisted = 10 * time.Second
	// mostCores is more than any host has, and keeps nanocores within their type.
	mostCores = 1e6
)

// use is what a subject uses.
type use struct {
	nanoCores, bytes int64
	window           time.Duration // that nanoCores are the mean of
	started          time.Time     // by the node's clock; zero where it does not say
}

func (u use) list() v1.ResourceList {
	return v1.ResourceList{v1.ResourceCPU: *resource.NewScaledQuantity(u.nanoCores, resource.Nano), v1.ResourceMemory: *resource.NewQuantity(u.bytes, resource.BinarySI)}
}

// between is what was used between two readings of a node. A container that started between them has the rate of its life,
// once that is long enough.
func between(before, now *reading) map[subject]use {
	// The node's clock is the more exact, but may be set meanwhile; ours cannot, and knows these bounds.
	least, most := now.asked.Sub(before.answered), now.answered.Sub(before.asked)
	out := make(map[subject]use, len(now.of))
	for s, c := range now.of {
		if !c.hasCPU || !c.hasMemory {
			continue
		}
		was := before.of[s]
		cpu, window := c.cpu-was.cpu, min(max(c.at.Sub(was.at), least), most)
		restarted := cpu < 0 || !c.started.IsZero() && !was.started.IsZero() && !c.started.Equal(was.started)
		if !was.hasCPU || restarted {
			if cpu, window = c.cpu, c.at.Sub(c.started); c.started.IsZero() || window > most+unlisted {
				continue
			}
		}
		if window >= shortest {
			out[s] = use{int64(math.Round(min(cpu/window.Seconds(), mostCores) * 1e9)), int64(c.memory), window.Round(time.Millisecond), c.started}
		}
	}
	return out
}
