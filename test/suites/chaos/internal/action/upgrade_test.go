package action

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

func TestUpgrade_ChecksTheVersionOfEveryDaemon(t *testing.T) {
	for _, c := range []struct {
		host         int
		daemon, want string // the daemon of this host is not upgraded
	}{{2, "controld", "host 2 has controld 1"}, {4, "noded", "host 4 has noded 1"}, {4, "controld", ""}} {
		r := fakeRunner(func(host int, script string) (string, error) {
			if host == c.host && strings.HasSuffix(script, " "+c.daemon) {
				return "1", nil
			}
			return "1" + nextVersionSuffix, nil
		})
		expectError(t, c.daemon, r.upgrade(t.Context(), schedule.Step{}), c.want)
	}
}

func TestRollBack_WaitsForAHostThatIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, commands := time.Now(), 0
		r := fakeRunner(func(host int, script string) (string, error) {
			if script == "controld upgrade back" {
				commands++
			} else if host == 4 && time.Since(began) < time.Minute {
				return "", errors.New("host 4 is off")
			}
			return "1", nil
		})
		if err := r.rollBack(t.Context(), schedule.Step{}); err != nil || commands != 1 {
			t.Errorf("got %d rollback commands and error %v, want 1 and no error", commands, err)
		}
	})
}

func TestRollBack_MayFinishBetweenTwoAttempts(t *testing.T) {
	for version, want := range map[string]string{"1": "", "1" + nextVersionSuffix: "host 1 has controld 1+next"} {
		synctest.Test(t, func(t *testing.T) {
			failure := "the host lost power"
			r := fakeRunner(func(_ int, script string) (string, error) {
				if script != "controld upgrade back" {
					return version, nil
				}
				err := errors.New(failure)
				failure = nothingToRollBack
				return "", err
			})
			expectError(t, "version "+version, r.rollBack(t.Context(), schedule.Step{}), want)
		})
	}
}
