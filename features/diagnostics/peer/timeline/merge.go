package timeline

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"
)

// healthMergeWindow is how far apart two peers may notice the same change of a health warning. Unlike other keys, the
// key of a warning is the same each time that the problem returns.
const healthMergeWindow = 4 * time.Minute

// Merge combines the entries of several peers, given by peer name, with the newest first. Of an occurrence that was
// recorded several times, it keeps the earliest entry. It keeps the newest 512 KiB of each kind, except that namespaces
// get a fair share of the kinds that workloads cause.
func Merge(byPeer map[string][]Entry) []Entry {
	var all []Entry
	for peer, entries := range byPeer {
		for _, e := range entries {
			e.Peer, e.Time = peer, e.Time.UTC()
			all = append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b Entry) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Peer, b.Peer)) })
	var merged []Entry
	size, shared := map[Kind]int{}, map[Kind][]Entry{}
	for _, e := range slices.Backward(deduplicate(all)) {
		e.Key = ""
		if e.Kind.fromWorkloads() {
			shared[e.Kind] = append(shared[e.Kind], e)
			continue
		}
		encoded, err := json.Marshal(e)
		if size[e.Kind] += len(encoded); err == nil && size[e.Kind] <= maxEntryFileBytes {
			merged = append(merged, e)
		}
	}
	for _, kind := range kinds {
		merged = append(merged, fairShare(shared[kind], maxEntryFileBytes)...)
	}
	slices.SortStableFunc(merged, func(a, b Entry) int { return b.Time.Compare(a.Time) })
	return merged
}

func deduplicate(oldestFirst []Entry) []Entry {
	var unique []Entry
	kept := map[Entry]Entry{}
	for _, e := range oldestFirst {
		identity := e
		if e.Key != "" {
			identity = Entry{Kind: e.Kind, Key: e.Key, Warning: e.Warning}
		}
		earlier, repeated := kept[identity]
		if repeated && e.Kind == KindHealth {
			repeated = e.Time.Equal(earlier.Time) || e.Peer != earlier.Peer && e.Time.Sub(earlier.Time) < healthMergeWindow
		}
		if !repeated {
			kept[identity] = e
			unique = append(unique, e)
		}
	}
	return unique
}
