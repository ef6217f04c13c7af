package diskprovisioner

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
)

// A volume that a node refuses to delete counts as in use, unless its pool is unavailable, which needs an operator.
func TestPoolAvailable_FollowsLastPoll(t *testing.T) {
	c := &controller{poolsByNode: map[string][]disks.Pool{"a": {{Name: "default", Method: disks.Image}, {Name: "fast", Message: "its disk is away"}}}}
	for of, want := range map[[2]string]bool{
		{"a", "default/v"}: true, {"a", "fast/v"}: false, {"a", "gone/v"}: false, {"b", "fast/v"}: true,
	} {
		if got := c.poolAvailable(of[0], of[1]); got != want {
			t.Errorf("poolAvailable for %s on node %s: got %v, want %v", of[1], of[0], got, want)
		}
	}
}
