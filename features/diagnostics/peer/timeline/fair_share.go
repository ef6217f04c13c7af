package timeline

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"
)

const (
	// In each round, a workload gets this many entries of its namespace's share, and a namespace this many of the space.
	workloadRound  = 10
	namespaceRound = 20
	// sharePeriod is how long an entry counts towards a share. Deleted namespaces would otherwise keep theirs forever.
	sharePeriod = 7 * 24 * time.Hour
)

// fairShare returns the entries that fit into maxBytes as JSON lines, in their order. It drops the oldest entries of the
// namespaces that have the most, and within them, of the workloads that have the most.
func fairShare(newestFirst []Entry, maxBytes int) []Entry {
	order := make([]int, len(newestFirst))
	for i := range order {
		order[i] = i
	}
	// A peer's clock may have been ahead, which must not end the shares of all other entries.
	end := time.Now()
	if len(newestFirst) > 0 && newestFirst[0].Time.Before(end) {
		end = newestFirst[0].Time
	}
	type owner struct{ namespace, workload string }
	rounds := make([]int, len(order))
	takeTurns := func(perRound int, ownerOf func(Entry) owner) {
		count := map[owner]int{}
		for _, i := range order {
			e := newestFirst[i]
			if end.Sub(e.Time) > sharePeriod {
				rounds[i] = len(order)
				continue
			}
			rounds[i] = count[ownerOf(e)] / perRound
			count[ownerOf(e)]++
		}
		slices.SortFunc(order, func(a, b int) int { return cmp.Or(rounds[a]-rounds[b], a-b) })
	}
	takeTurns(workloadRound, func(e Entry) owner { return owner{e.Namespace, shareOwner(e)} })
	takeTurns(namespaceRound, func(e Entry) owner { return owner{namespace: e.Namespace} })

	fits := make([]bool, len(order))
	for _, i := range order {
		line, err := json.Marshal(newestFirst[i])
		if maxBytes -= len(line) + 1; maxBytes < 0 {
			break
		}
		fits[i] = err == nil
	}
	var kept []Entry
	for i, e := range newestFirst {
		if fits[i] {
			kept = append(kept, e)
		}
	}
	return kept
}

// shareOwner counts the Jobs of a CronJob as one workload. Their names differ only in a number at the end.
func shareOwner(e Entry) string {
	if strings.HasPrefix(e.Workload, "job/") {
		return strings.TrimRight(e.Workload, "0123456789")
	}
	return cmp.Or(e.Workload, e.Object)
}
