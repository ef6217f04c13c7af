package failuredetector

import (
	"slices"
	"testing"
)

func TestSilentNodeSelector_SkipsNewFailuresAndBoundsReads(t *testing.T) {
	var s silentNodeSelector
	if got := s.next([]string{"b"}, 5); len(got) != 0 {
		t.Errorf("got %v at the first check, want none", got)
	}
	all := []string{"a", "b", "c"}
	if got := s.next(all, 5); !slices.Equal(got, []string{"b"}) {
		t.Errorf("got %v, want b", got)
	}
	for size, want := range map[int]int{5: 3, 3000: 2, 10000: 1} {
		if got := s.next(all, size); len(got) != want {
			t.Errorf("%d nodes: got %v, want %d names", size, got, want)
		}
	}
}
