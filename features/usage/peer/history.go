package peer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/features/usage"
)

const (
	sampleInterval = 5 * time.Minute
	samplesPerDay  = int64(24 * time.Hour / sampleInterval)
)

// sample has the load of all nodes at one time. The lists correspond by index.
type sample struct {
	Format int       `json:"format"`
	Time   time.Time `json:"time"`
	// Nodes is sorted. Consecutive samples usually share it, so a day of 5,000 nodes takes 12 MB.
	Nodes     []string `json:"nodes"`
	MilliCPU  []int32  `json:"milliCPU"`
	MemoryMiB []int32  `json:"memoryMiB"`
}

// slotAt numbers the intervals, each of which has at most one sample.
func slotAt(t time.Time) int64 { return t.Unix() / int64(sampleInterval/time.Second) }

// newSample leaves out the nodes that have not answered lately, so that an outage is a gap in their history.
func newSample(s *state, now time.Time) sample {
	result := sample{Format: format, Time: now}
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		if load := s.Nodes[name].Load; now.Sub(load.Time).Abs() < sampleInterval {
			result.Nodes = append(result.Nodes, name)
			result.MilliCPU, result.MemoryMiB = append(result.MilliCPU, int32(load.MilliCPU)), append(result.MemoryMiB, int32(load.MemoryBytes>>20))
		}
	}
	return result
}

// isUsable reports whether a sample is well-formed and belongs to the last day. It allows for a leader whose clock is ahead.
func (s sample) isUsable(now time.Time) bool {
	age := slotAt(now) - slotAt(s.Time)
	return s.Format == format && len(s.Nodes) > 0 && len(s.MilliCPU) == len(s.Nodes) && len(s.MemoryMiB) == len(s.Nodes) && age >= -1 && age < samplesPerDay
}

// history has the samples of the last day, oldest first. It is never modified.
type history []sample

// with returns the history with those samples whose slots were empty, and returns these too.
func (h history) with(now time.Time, samples ...sample) (next history, added []sample) {
	next = slices.DeleteFunc(slices.Clone(h), func(s sample) bool { return !s.isUsable(now) })
	for _, s := range samples {
		i, exists := slices.BinarySearchFunc(next, slotAt(s.Time), func(other sample, slot int64) int { return cmp.Compare(slotAt(other.Time), slot) })
		if exists || !s.isUsable(now) {
			continue
		}
		if i > 0 && slices.Equal(next[i-1].Nodes, s.Nodes) {
			s.Nodes = next[i-1].Nodes
		}
		next, added = slices.Insert(next, i, s), append(added, s)
	}
	return next, added
}

func (h history) slots() (slots []int64) {
	for _, s := range h {
		slots = append(slots, slotAt(s.Time))
	}
	return slots
}

func (h history) ofNode(node string, now time.Time) (loads []usage.Load) {
	for _, s := range h {
		if i, found := slices.BinarySearch(s.Nodes, node); found && s.isUsable(now) {
			loads = append(loads, usage.Load{Time: s.Time, MilliCPU: int64(s.MilliCPU[i]), MemoryBytes: int64(s.MemoryMiB[i]) << 20})
		}
	}
	return loads
}
