package peer

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
)

func TestWitnessBackoff_GrowsOnlyWhileTheWitnessKeepsItsLease(t *testing.T) {
	witness := fencing.WitnessRef{Node: "witness"}
	poolWith := func(lease string) *witnessPool {
		return &witnessPool{workers: []candidate{{ref: witness, lease: lease}}}
	}
	r, now := record{Lease: fencing.Lease{Witnesses: []fencing.WitnessRef{witness}}}, time.Now()
	for _, step := range []struct {
		lease string
		want  time.Duration
	}{{"first", 10 * time.Second}, {"first", 30 * time.Second}, {"first", 90 * time.Second}, {"second", 10 * time.Second}} {
		r.Avoided = updateAvoided(r, []string{witness.Node}, poolWith(step.lease), now)
		if len(r.Avoided) != 1 || r.Avoided[0].Backoff != step.want {
			t.Fatalf("%s lease: got %+v, want a backoff of %v", step.lease, r.Avoided, step.want)
		}
		for lease, want := range map[string]int{step.lease: 0, "after it was fenced": 1} {
			if got := poolWith(lease).choose(&corev1.Node{}, nil, r.Avoided, now); len(got) != want {
				t.Errorf("the witness has the lease %q: got the witnesses %v, want %d", lease, got, want)
			}
		}
		now = now.Add(step.want)
	}
}
