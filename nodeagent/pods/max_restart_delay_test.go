package pods

import (
	"slices"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

func TestStep_MaxRestartDelay(t *testing.T) {
	for limit, want := range map[time.Duration][]int{
		0:                {0, 10, 20, 40, 80, 160, 300, 300},
		3 * time.Second:  {0, 3, 3, 3},
		25 * time.Second: {0, 10, 20, 25, 25},
	} {
		var got []int // seconds between each exit and its restart
		crashes, now := map[string]Crash{}, t0
		for attempt := range want {
			container := inst("a", Exited, attempt, 1)
			container.FinishedAt, container.Ended = now, now
			in := input(podWith(v1.RestartPolicyAlways, "a"), container)
			in.Now, in.Crashes, in.MaxRestartDelay = now, crashes, limit
			if d := Step(in); d.Kind == Wait {
				in.Now = d.Until
			}
			d := Step(in)
			if d.Kind != StartContainer {
				t.Fatalf("limit %s: got %s after the back-off, want a start", limit, d.Kind)
			}
			got = append(got, int(in.Now.Sub(now)/time.Second))
			crashes["a"], now = *d.Crash, in.Now.Add(time.Second)
		}
		if !slices.Equal(got, want) {
			t.Errorf("limit %s: got the delays %v, want %v", limit, got, want)
		}
	}
}
