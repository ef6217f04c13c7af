package action

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func TestActionHandlers_MatchScheduleKinds(t *testing.T) {
	for _, kind := range schedule.Kinds {
		if handlersByKind[kind.Name].start == nil {
			t.Errorf("got no implementation of %s, want one", kind.Name)
		}
	}
	if got, want := len(handlersByKind), len(schedule.Kinds); got != want {
		t.Errorf("got %d implementations, want %d", got, want)
	}
}

func threeStepSchedule(t *testing.T) schedule.Schedule {
	t.Helper()
	s, err := schedule.Parse("seed 1 peers 3 workers 1\n0s 10s power-cut 1 -\n10s 10s power-cut 2 -\n15s 10s kill 4 noded")
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestDispatch_DelaysAStepThatConflictsWithAnOverdueOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var mu sync.Mutex
		var got []time.Duration
		err := dispatchSteps(t.Context(), threeStepSchedule(t), func(ctx context.Context, _ schedule.Step) error {
			mu.Lock()
			got = append(got, time.Since(began))
			mu.Unlock()
			driver.Wait(ctx, 30*time.Second)
			return nil
		})
		if want := []time.Duration{0, 30 * time.Second, 35 * time.Second}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got starts at %v and error %v, want starts at %v", got, err, want)
		}
		if got, want := time.Since(began), 65*time.Second; got != want {
			t.Errorf("got a return after %v, want it after the last step, at %v", got, want)
		}
	})
}

func TestDispatch_StopsAtTheFirstFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want, started := errors.New("the host did not boot"), 0
		err := dispatchSteps(t.Context(), threeStepSchedule(t), func(context.Context, schedule.Step) error {
			started++
			return want
		})
		if !errors.Is(err, want) || started != 1 {
			t.Errorf("got %v after %d steps, want %v after 1", err, started, want)
		}
	})
}
