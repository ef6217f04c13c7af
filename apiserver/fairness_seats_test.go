package apiserver

import (
	"testing"

	genericoptions "k8s.io/apiserver/pkg/server/options"
)

func TestScaleDefaultSeats_OnlyTheDefaults(t *testing.T) {
	for _, c := range []struct{ reads, writes, cpus, want int }{
		{400, 200, 1, 300}, {400, 200, 4, 600}, {400, 200, 64, 1200}, {400, 100, 64, 500}, {800, 200, 2, 1000},
	} {
		o := genericoptions.ServerRunOptions{MaxRequestsInFlight: c.reads, MaxMutatingRequestsInFlight: c.writes}
		scaleDefaultSeats(&o, c.cpus)
		if got := o.MaxRequestsInFlight + o.MaxMutatingRequestsInFlight; got != c.want {
			t.Errorf("%d and %d on %d CPUs: got %d seats, want %d", c.reads, c.writes, c.cpus, got, c.want)
		}
	}
}
