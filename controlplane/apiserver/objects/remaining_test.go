package objects

import (
	"fmt"
	"slices"
	"testing"
)

// Counting all remaining keys for each page would make a paged list quadratic.
func TestPageEnds_CountEachKeyAtMostTwicePerPeer(t *testing.T) {
	const pageSize = 5
	keys := make([]string, 4*maxPageEnds*pageSize)
	for i := range keys {
		keys[i] = fmt.Sprintf("/pods/%06d", i)
	}
	for _, peerCount := range []int{1, 3} {
		peers, counted := make([]pageEnds, peerCount), make([]int, peerCount)
		for page := 1; page*pageSize < len(keys); page++ {
			peer, served := page%peerCount, page*pageSize
			got, err := peers[peer].countFrom(pagedList{rev: 7, prefix: "/pods/"}, keys[served-1]+"\x00", func(from, to string) (int64, error) {
				first, _ := slices.BinarySearch(keys, from)
				end, _ := slices.BinarySearch(keys, to)
				counted[peer] += end - first
				return int64(end - first), nil
			})
			if want := int64(len(keys) - served); err != nil || got != want {
				t.Fatalf("%d peers, page %d: got %d remaining keys and error %v, want %d", peerCount, page, got, err, want)
			}
		}
		if got, want := slices.Max(counted), 2*len(keys); got > want {
			t.Errorf("%d peers: got %d keys counted by one peer, want at most %d", peerCount, got, want)
		}
	}
}
