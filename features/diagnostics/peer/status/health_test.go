package status

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

func TestCheckSchedule_RechecksProblemThatAStatusRequestFound(t *testing.T) {
	for age, want := range map[time.Duration]bool{0: true, recheckPeriod: false} {
		var schedule checkSchedule
		now := time.Now()
		if !schedule.begin(now) {
			t.Fatal("the first checks are not due")
		}
		schedule.observe(now, nil)

		now = now.Add(time.Second)
		problem := health.New(health.PeerNotServing, "a", "peer a is not serving")
		problem.Since = now.Add(-age)
		schedule.observe(now, []health.Warning{problem})
		if got := schedule.begin(now.Add(detailedRecheckInterval)); got != want {
			t.Errorf("a problem of the age %s: got due %t, want %t", age, got, want)
		}
	}
}
