package peer

import (
	"testing"

	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
)

func TestLimitFor_NumbersAndPercentages(t *testing.T) {
	for _, c := range []struct {
		maxFenced   string
		nodes, want int // want is 0 for an error
	}{
		{defaultMaxFenced, 2, 1}, {defaultMaxFenced, 3, 1}, {defaultMaxFenced, 4, 1}, {defaultMaxFenced, 5, 2}, {"100%", 7, 7}, {"3", 100, 3},
		{"0", 3, 0}, {"0%", 3, 0}, {"-1", 3, 0}, {"101%", 3, 0}, {"0.5", 3, 0}, {"%", 3, 0},
	} {
		if got, err := fencingapi.LimitFor(c.maxFenced, c.nodes); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%+v: got %d, %v", c, got, err)
		}
	}
}
