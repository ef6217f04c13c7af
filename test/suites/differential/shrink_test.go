//go:build system

package differential

import (
	"slices"

	"k8s.io/client-go/util/workqueue"
)

// shrink returns the result of a shorter history that fails too, or r. A run takes minutes but little CPU time, so each
// pass tries all of its candidates at once: first without each step, and then without more and more of the needless ones.
func (l *lab) shrink(r result, prefix string) result {
	if r.err != nil {
		return r
	}
	h := r.executed()
	var single, growing [][]int
	for _, s := range h.steps {
		single = append(single, []int{s.number})
	}
	var needless []int
	shortest := r
	for i, candidate := range l.runWithout(h, single, prefix) {
		if candidate.differs() {
			needless = append(needless, single[i]...)
			growing = append(growing, slices.Clone(needless))
			shortest = shorter(shortest, candidate)
		}
	}
	for _, candidate := range l.runWithout(h, growing[min(1, len(growing)):], prefix) {
		if candidate.differs() {
			shortest = shorter(shortest, candidate)
		}
	}
	// Two steps may be needless only one at a time. The steps after them then need another pass.
	if left := len(shortest.executed().steps); left < len(h.steps) && left > len(h.steps)-len(needless) {
		return l.shrink(shortest, prefix)
	}
	return shortest
}

func (r result) differs() bool { return r.failed() && r.err == nil }

func shorter(a, b result) result {
	if len(b.executed().steps) < len(a.executed().steps) {
		return b
	}
	return a
}

// runWithout runs the history once for each list, without the steps in that list.
func (l *lab) runWithout(h history, lists [][]int, prefix string) []result {
	results := make([]result, len(lists))
	workqueue.ParallelizeUntil(l.ctx, concurrency, len(lists), func(i int) {
		results[i] = l.run(h.filter(func(s step) bool { return !slices.Contains(lists[i], s.number) }), prefix)
	})
	return results
}
