package ttlafterfinished

import (
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// Neither a clock jump in either direction nor a leader with a wrong clock shortens the TTL of a finished Job.
func TestTTL_IgnoresClockJump(t *testing.T) {
	for _, jump := range []time.Duration{5 * time.Hour, 60 * 24 * time.Hour, -5 * time.Hour} {
		clock := runtimetest.NewClock(time.Now().Truncate(time.Second))
		c := &controller{ran: elapsed.New(clock)}
		j := job("a", 3600, batchv1.JobComplete, clock.Now())
		clock.Step(10 * time.Minute)
		clock.Jump(jump)
		if left, ok := c.left(j); !ok || left != 50*time.Minute {
			t.Errorf("clock jump of %s: got remaining TTL %s, %v; want 50m", jump, left, ok)
		}
		later := job("b", 3600, batchv1.JobComplete, clock.Now())
		clock.Jump(-jump)
		clock.Step(20 * time.Minute)
		for _, x := range []struct {
			job  *batchv1.Job
			want time.Duration
		}{{j, 30 * time.Minute}, {later, 40 * time.Minute}} {
			if left, ok := c.left(x.job); !ok || left != x.want {
				t.Errorf("clock jump of %s and back: Job %s: got remaining TTL %s, %v; want %s", jump, x.job.Name, left, ok, x.want)
			}
		}
	}
}
