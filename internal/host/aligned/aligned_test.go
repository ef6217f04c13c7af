package aligned

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestScheduler_TimersExpireInGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Scheduler
		groups := map[int]int{}
		for range 10 * groupSize {
			schedule := s.Join(time.Second)
			if time.Sleep(schedule.UntilNext()); schedule.UntilNext() != time.Second {
				t.Fatalf("got a period of %s, want 1s", schedule.UntilNext())
			}
			groups[time.Now().Nanosecond()/int(50*time.Millisecond)]++
			time.Sleep(123 * time.Millisecond)
		}
		if len(groups) != 10 {
			t.Errorf("got these timers in each 50 ms: %v, want 10 groups", groups)
		}
	})
}
