package driver

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func TestExtend_DoesNotRepeatAFailedJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		joins := 0
		d := &Driver{Topology: schedule.Topology{Peers: 3, Workers: 1}}
		d.Sh = func(_ context.Context, _ int, script string) (string, error) {
			switch {
			case strings.HasPrefix(script, "noded join"):
				joins++
				return "", errors.New("refused")
			case strings.Contains(script, "is-enabled"):
				return "", errors.New("disabled")
			}
			return "output", nil
		}
		undisturbed := WithDisturbanceCheck(t.Context(), func(time.Time) bool { return false })
		if err := d.Join(undisturbed, 4, "noded", 1); err == nil || joins != 1 {
			t.Errorf("got %d joins and error %v, want one join and its error", joins, err)
		}
	})
}
