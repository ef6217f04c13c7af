package feature

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPollWithRetries_OnlyTheFirstFailureShortensALongInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for interval, want := range map[time.Duration][]int{
			15 * time.Second: {1, 2, 4, 8, 15, 15, 15, 15, 15, 15, 15, 15},
			5 * time.Minute:  {1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 30, 300},
		} {
			var got []int
			last := time.Now()
			err := PollWithRetries(t.Context(), func() time.Duration { return interval }, nil, func(context.Context) (bool, error) {
				got, last = append(got, int(time.Since(last)/time.Second)), time.Now()
				if len(got) == len(want) {
					return false, ErrRestart
				}
				return len(got) >= 10, nil
			})
			if !errors.Is(err, ErrRestart) || !slices.Equal(got, want) {
				t.Errorf("got pauses of %v seconds and the error %v, want %v and a restart", got, err, want)
			}
		}
	})
}
