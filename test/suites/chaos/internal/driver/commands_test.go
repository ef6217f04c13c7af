package driver

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetryCommand_RepeatsOnlyAfterADisturbance(t *testing.T) {
	refused := errors.New("refused")
	for _, c := range []struct {
		name      string
		disturbed bool
		first     error
		attempts  int
		want      error
	}{
		{"disturbed", true, refused, 2, nil},
		{"undisturbed", false, refused, 1, refused},
		{"a final error", true, ErrFinal, 1, ErrFinal},
	} {
		synctest.Test(t, func(t *testing.T) {
			attempts := 0
			err := RetryCommand(WithDisturbanceCheck(t.Context(), func(time.Time) bool { return c.disturbed }), func(context.Context) error {
				if attempts++; attempts == 1 {
					return c.first
				}
				return nil
			})
			if attempts != c.attempts || !errors.Is(err, c.want) {
				t.Errorf("%s: got %d attempts and error %v, want %d and %v", c.name, attempts, err, c.attempts, c.want)
			}
		})
	}
}
